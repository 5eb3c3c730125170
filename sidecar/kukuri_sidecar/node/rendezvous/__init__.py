"""Rendezvous: finds members of a topic when only the topic's name is known.

Each rendezvous method, called a scheme, yields the addresses or endpoint ids of possible members. If we get
only an address, we dial it and learn the id from the QUIC handshake. A gossip Join then shows whether the
peer is a member.

The ``pkarr_*`` modules keep a roster at the pkarr relays, for members who share no DHT. That is no scheme,
because an invitation that names an unknown one is rejected.

``knocks`` reaches a known peer through the DHT when no relay joins us, and ``boxes`` makes its look-ups.

``local_network`` finds members that advertise the topic by mDNS. Rust iroh nodes do not advertise their
topics, so we have to guess. While we have no neighbour in a topic, we send a Join to two local iroh nodes
every 10 s. Non-members ignore the Join. We try each node at most once in 10 minutes.
"""
