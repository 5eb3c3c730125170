"""Topics over gossip: joining, publishing, delivery, and the QUIC connections that carry the messages.

``topics`` joins and leaves, ``join`` tries candidates until the topic has a neighbour, ``publisher`` sends
the host's messages, ``deliveries`` passes received ones on, ``swarm`` drives the gossip core over one
``gossip_link`` per peer, and ``link_watch`` closes links that no longer respond.

Payloads wait in ``held_payloads``, in front of QUIC, while a peer's path or the configured bandwidth takes
no more; all other frames overtake them.
"""
