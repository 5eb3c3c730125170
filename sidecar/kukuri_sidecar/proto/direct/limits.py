"""Limits on received direct messages."""

# Limit on the queued messages from one peer. A sender has at most 32 messages in flight, and a reconnect can
# duplicate each of them.
MAX_QUEUED_PER_PEER = 64
MAX_QUEUED = 1024  # Limit on the messages awaiting delivery to the application, summed over all peers.
# Limit on the total size of queued payloads. It is half the capacity of the application's event queue.
MAX_QUEUED_BYTES = 4 << 20
MAX_IDS = 256  # To detect duplicates, we remember the ids of this many delivered messages per peer.
# We remember the delivered message ids of this many disconnected peers, to detect duplicates if they
# reconnect.
MAX_IDLE_INBOXES = 256
