"""The bounds of streams. All are ours."""

MAX_ENDS = 64  # listeners and forwards
MAX_STREAMS = 256  # Windows lets the event loop watch only 512 sockets.
MAX_STREAMS_PER_CONNECTION = 128
MAX_PUBLIC_STREAMS = 128  # of all public listeners, so that strangers leave room for members
MAX_PUBLIC_STREAMS_PER_PEER = 32
MAX_CONNECTIONS_PER_PEER = 32  # for each protocol, as some programs dial for each stream
# Slow local programs may leave this much unread before their streams hold up others to the same peer.
MAX_UNREAD_BYTES = 16 << 20
