"""The programs that the steps start, and clients for them."""
