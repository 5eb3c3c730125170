"""Gossip topics: joining, publishing, and delivery.

The main modules are:

- ``topics.py`` joins and leaves topics.
- ``join.py`` schedules join attempts until a topic has a neighbour.
- ``publisher.py`` sends the application's messages, and ``receipts.py`` reports their fate.
- ``deliveries.py`` passes received messages to the application; ``proto.delivery`` orders and repairs them.
- ``swarm.py`` drives the gossip state machine.
- ``gate.py`` keeps outsiders from a private topic, and ``inviting.py`` makes and reads invitations.
- ``common_topics.py`` finds the topics that we share with a connected peer.
- ``link_watch.py`` reconnects to neighbours that have stopped sending.
"""
