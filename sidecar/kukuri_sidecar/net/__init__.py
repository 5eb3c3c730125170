"""Network drivers: the only layer that uses sockets and the wall clock.

This layer transports bytes between addresses. It must not depend on gossip topics or on JSON-RPC.
"""
