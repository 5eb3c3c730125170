"""What a topic's history and its shared state have in common. Each adds its store and its rule for merging.

- ``service.py`` opens, saves and deletes the copies of all topics, and ``part.py`` hooks it into each topic.
- ``local_copy.py`` connects one store to its neighbours, and ``catch_up.py`` reports the progress.
- ``sql_store.py`` is the base of both stores, and ``sums.py`` keeps their sums for reconciliation.
- ``saver.py`` flushes a store, tries again after a failure, and repairs damage.
- ``unsent.py`` finds out whether others hold our entries, and ``orphans.py`` those of devices that have left.
- ``handover.py`` waits until a neighbour holds our writes, before a leave.
- ``follower.py`` reads a store from a saved cursor, for an index.
- ``stream.py`` and ``inbox.py`` pace the frames of all topics; ``two_cores.py`` checks their signatures.

No module that needs SQLite is imported before a topic has history or state.
"""
