"""The node: peers, topics, discovery, rendezvous and the DHT, composed in ``node.node``.

The JSON-RPC interface is in ``rpc``, the QUIC sockets are in ``net``.
"""
