"""Clients that translate between the records of `history.py` and a protocol.

A protocol is a class that takes the members. It has these methods:

- `call(member, request)` returns a `Reply` or a `Failure`. Any thread may call it.
- `open_stream(member, rng)` returns a `Stream`, or raises `BrokenError`.
- `close()`.
"""
