"""Limits on calls. All are ours."""

MAX_CALLS = 256  # Our open calls; fewer than the RPC requests that may wait, so that others still can.
MAX_CALL_BYTES = 16 << 20
# The calls that we serve count until their answer has arrived. One member may have as many as it can make.
MAX_SERVED_PER_PEER = MAX_CALLS
MAX_SERVED_BYTES_PER_PEER = MAX_CALL_BYTES
MAX_SERVED = 4 * MAX_SERVED_PER_PEER
MAX_SERVED_BYTES = 2 * MAX_SERVED_BYTES_PER_PEER
MAX_UNSENT_PER_PEER = (
    4 * MAX_CALLS
)  # With this many notes waiting for a peer, we take none that needs a reply.
MAX_OWNERS = 256  # Of handlers in one topic. Each window of an application may be one.
MAX_KNOWN_MEMBERS = 1024  # The latest peers with a proof may send large frames at once on a new connection.
