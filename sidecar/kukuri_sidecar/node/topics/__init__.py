"""Topics over gossip: joining, publishing, delivery, and the QUIC connections that carry the messages.

``topics`` joins and leaves, ``join`` tries candidates until the topic has a neighbour, ``publisher`` sends
the application's messages, ``deliveries`` passes received ones on, ``swarm`` drives the gossip state machine
over one ``gossip_link`` per peer, and ``link_watch`` closes links that no longer respond.

While a peer's path is congested or the upload cap is reached, payloads wait in ``held_payloads`` instead of
being written to QUIC, so that control frames can overtake them.
"""
