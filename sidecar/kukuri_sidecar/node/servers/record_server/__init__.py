"""A small pkarr relay, and a DNS server for the records it stores, for private networks.

Compatible with iroh and with pkarr's clients. It knows nothing of identities, topics or QUIC. Records are
signed, so clients need no authentication; they are only rate limited.
"""
