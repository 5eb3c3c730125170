"""A small pkarr relay and DNS server for private networks. Both serve the same signed records.

The servers are compatible with iroh and pkarr clients, and know nothing of identities, topics or QUIC.
Clients are rate limited. They need no authentication, because records are signed.
"""
