"""The bounds of signals. All are ours."""

MAX_LISTENERS = 32  # This leaves room in a pool of 50, and cursors at 30 a second fit 1 Mbit/s.
MAX_KEYS = 64  # of one sender in one topic
MAX_SENDERS = 256  # The tags, rates and last numbers of so many peers are remembered.
