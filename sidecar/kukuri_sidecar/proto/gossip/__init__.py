"""iroh-gossip for any number of topics.

Each topic runs three protocols:

- ``hyparview.py`` manages membership.
- ``plumtree.py`` broadcasts messages.
- ``probe.py`` detects and heals network partitions.

Peers that run this program extend PlumTree so that small messages take the shortest paths:

- ``copies.py`` pushes small payloads over lazy links too.
- ``source_trees.py`` learns which links are redundant for each publisher, and skips them.

Both extensions switch off when the total traffic exceeds a few hundred messages a second.

This package does no I/O. It identifies peers by id, and the caller passes the time as ``now``. Start reading
at ``events.py`` (inputs and effects) and ``state.GossipCore``. ``tests/sim`` measures delivery at 100 and
1,000 nodes.
"""
