"""The programs of Kubernetes, the store under them, and their clients."""
