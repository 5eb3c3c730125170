"""The logic of rooms for both clients. It does no I/O: it yields the steps of `steps.py` to a client."""
