"""Rendezvous: finds members of a topic when only the topic's name is known.

Each rendezvous method, called a scheme, yields candidates: addresses without an endpoint id, or ids without
an address. The QUIC handshake verifies a candidate's id, and the gossip protocol shows whether it is a
member.

``local_network`` finds members that advertise a tag for the topic by mDNS. Rust iroh nodes advertise no tags,
so a topic without neighbours sends a gossip Join to two such nodes every 10 s. Each node is tried at most
once in 10 minutes, and ignores the Join if it is not a member.
"""
