"""Gossip topics: joining, publishing, delivery, and the QUIC connections that carry the messages.

The main modules are:

- ``topics.py`` joins and leaves topics.
- ``join.py`` schedules join attempts until a topic has a neighbour.
- ``publisher.py`` sends the application's messages, and ``receipts.py`` reports their fate.
- ``deliveries.py`` passes received messages to the application; ``proto.delivery`` orders and repairs them.
- ``swarm.py`` drives the gossip state machine.
- ``gossip_link.py`` sends and receives frames on one connection.
- ``link_watch.py`` closes unresponsive connections.
- ``held_payloads.py`` queues payloads while bandwidth is short, so that control frames can overtake them.
"""
