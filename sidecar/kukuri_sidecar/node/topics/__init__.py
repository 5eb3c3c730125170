"""Gossip topics: joining, publishing, and delivery.

- ``settings.py`` holds a topic's settings, and the rules by which a join changes them.
- ``topic.py`` has the states of one topic, and its list of parts. ``topics.py`` is the registry.
- The parts here: ``joining.py`` finds neighbours, ``delivery.py`` passes received messages to the
  application, ``presence.py`` lists the members, and ``outbox.py`` holds what waits to be sent.
- ``publisher.py`` sends the application's messages, ``dates.py`` dates them, and ``receipts.py`` reports
  their fate.
- ``swarm.py`` drives the gossip state machine, and ``streams.py`` carries the frames of all parts.
- ``gate.py`` keeps outsiders from a private topic, and ``inviting.py`` makes and reads invitations.
- ``admission.py`` has the rule by which files, streams, requests and a group's gate let a peer in.
- ``common_topics.py`` finds the topics that we share with a connected peer.
- ``link_watch.py`` reconnects to neighbours that have stopped sending.
"""
