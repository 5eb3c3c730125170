"""Tracks how peers can reach this node: our addresses, port mapping, home relay and UDP availability.

``udp_block_detector`` reports blocked UDP in two cases: the OS refuses to send, or several hosts stay silent
while TCP works. Silence alone is not enough, because it has many causes.

``sandbox`` warns when the system does not let us list our addresses.

``port_mapping`` asks the router to open our port by PCP, NAT-PMP or UPnP.

After a network change or a long system sleep, ``local_endpoint`` notifies every service, and we ping all
peers. Outbound connections migrate to our new address. Only a QUIC client can migrate, so we replace inbound
connections by dialling those peers.
"""
