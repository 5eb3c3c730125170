"""The network layer: discovery, peers and topics, with their configuration and the profile's files.

It knows nothing of ``rooms``. The QUIC sockets are in ``net``.
"""
