"""iroh-gossip for any number of topics: membership (HyParView), broadcast (PlumTree), partition repair.

This package does no I/O. It identifies peers by id, and the caller passes the time as ``now``. Start reading
at ``events`` (inputs and effects) and ``state.GossipCore``. Each topic has one ``hyparview``, one
``plumtree`` and one ``probe``. ``tests/sim`` measures delivery at 100 and 1,000 nodes.

Peers that run this program use two PlumTree extensions:

- ``copies`` floods small messages instead of sending IHaves, so each message takes the shortest path.
- ``source_trees`` reduces that flood to one broadcast tree per publisher, to avoid duplicates.

Both extensions switch off when the total traffic exceeds a few hundred messages a second.
"""
