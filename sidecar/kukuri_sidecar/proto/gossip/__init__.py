"""iroh-gossip for any number of topics: membership (HyParView), broadcast (PlumTree), partition repair.

A sans-IO package: it knows peers by id only, and no connections, frames or clocks; time is the argument
``now``. Start with ``events`` (inputs and effects) and ``state.GossipCore``. Each topic has one
``hyparview``, one ``plumtree`` and one ``probe``. ``tests/sim`` measures delivery at 100 and 1,000 nodes.

Between sidecars, small payloads are sent in place of IHaves (``copies``), so a message takes the shortest
path. A publisher's first message is flooded, and its later messages skip the links that carried duplicates
(``source_trees``). Above a few hundred messages a second, over all topics, only PlumTree's shared tree is
used.
"""
