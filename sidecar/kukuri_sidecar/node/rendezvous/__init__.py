"""Rendezvous: finds members of a topic when only the topic's name is known.

A scheme yields candidates: addresses without an endpoint id, or ids without an address. The handshake
proves a candidate's id, the gossip protocol its membership.

``local_network`` finds members that publish the topic's tag by mDNS. Rust nodes publish no tags, so a topic
without neighbours sends a gossip Join to two of them every 10 s, to each at most once in 10 minutes; a node
that is not in the topic ignores it.
"""
