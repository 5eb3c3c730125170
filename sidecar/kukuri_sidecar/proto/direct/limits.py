"""Limits on received direct messages."""

# A sender runs at most 32 requests at a time, and may send each message again after a reconnect.
MAX_QUEUED_PER_PEER = 64
MAX_QUEUED = 1024  # At most this many messages from all peers wait for the application.
MAX_QUEUED_BYTES = 4 << 20  # The waiting payloads are limited to half the size of the event queue.
MAX_IDS = 256  # To detect duplicates, we remember the ids of this many delivered messages per peer.
MAX_IDLE_INBOXES = 256  # We keep the message ids of this many disconnected peers.
