"""Reachability of this node: own addresses, port mapping, home relay, blocked UDP, network changes.

``udp_block_detector`` reports blocked UDP only if several hosts stay silent while a server answers by TCP, or
if the operating system refuses to send: silence has many causes. ``port_mapping`` asks the router to open our
port by PCP or NAT-PMP (``proto.port_lease``) or UPnP (``net.upnp``). After a change of the network or a long
sleep ``local_endpoint`` tells every service, and peers are pinged; QUIC migrates the connections that we
dialled, and we dial the peers that had dialled us.
"""
