"""The bounds of streams. All are ours."""

MAX_ENDS = 64  # listeners and forwards
MAX_STREAMS = 256  # Windows lets the event loop watch only 512 sockets.
MAX_STREAMS_PER_CONNECTION = 128
# The services of all rooms share a connection, so one that hangs must leave streams for the others.
RESERVED_STREAMS = 32
RESERVED_PER_SERVICE = 8
ENDED_S = 300.0  # how long the source port of an ended stream is remembered
MAX_PUBLIC_STREAMS = 128  # of all public listeners, so that strangers leave room for members
MAX_PUBLIC_STREAMS_PER_PEER = 32
MAX_CONNECTIONS_PER_PEER = 32  # for each protocol, as some programs dial for each stream
# Slow local programs may leave this much unread before their streams hold up others to the same peer.
MAX_UNREAD_BYTES = 16 << 20
