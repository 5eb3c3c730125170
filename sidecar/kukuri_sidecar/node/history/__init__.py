"""Stores the past messages of topics that enable history, and exchanges them with neighbours.

- ``history.py`` is the service, and ``part.py`` hooks it into each topic.
- ``topic_history.py`` connects one topic's store to delivery and to ``proto.history``.
- ``store.py`` reads the rows. ``ledger.py`` changes them, ``retention.py`` chooses what goes, and ``sums.py``
  keeps the sums for reconciliation. ``database.py`` has the SQLite file.
- ``file_saver.py`` does what waits for the disk, when ``disk.py`` calls it; ``saver.py`` adds the imports
  (``old_files.py``).
- ``cursors.py`` passes stored and live messages to the host, and ``following.py`` is their registry.
- ``catch_up.py`` reports the progress, and ``retraction.py`` takes a message back.
- ``stream.py`` and ``inbox.py`` pace the frames of all topics; ``two_cores.py`` checks their signatures.

No module that needs SQLite is imported before a topic has history.
"""
