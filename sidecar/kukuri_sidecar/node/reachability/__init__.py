"""Reachability of this node: own addresses, port mapping, home relay, blocked UDP, network changes.

Unanswered datagrams have many causes, so ``udp_block_detector`` reports blocked UDP only if several hosts
stay silent while a server answers over TCP, or if the operating system refuses to send.

``port_mapping`` asks the router to open our port by PCP or NAT-PMP (``proto.port_lease``) or UPnP
(``net.upnp``).

After a network change or a long system sleep, ``local_endpoint`` notifies every service, and peers are
pinged. QUIC migrates our outbound connections, and we dial the peers of inbound connections ourselves.
"""
