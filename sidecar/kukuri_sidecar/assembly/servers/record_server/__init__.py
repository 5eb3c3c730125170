"""A small pkarr relay and DNS server for private networks. Both serve the same signed records.

The servers work with iroh and pkarr clients, and run independently of our gossip node. We rate-limit clients
but do not authenticate them, because each record carries its own signature.
"""
