"""Rendezvous: finds members of a topic when only the topic's name is known.

Each rendezvous method, called a scheme, yields candidates: addresses without an endpoint id, or ids without
an address. The QUIC handshake verifies a candidate's id, and the gossip protocol shows whether it is a
member.

``local_network`` finds members that advertise the topic by mDNS. Rust iroh nodes do not advertise their
topics, so we have to guess. While we have no neighbour in a topic, we send a gossip Join to two local iroh
nodes every 10 s. Non-members ignore the Join. We try each node at most once in 10 minutes.
"""
