"""Stores the past messages of topics that enable history, and exchanges them with neighbours.

- ``history.py`` is the service. It builds on ``node.replication``, as the state's does.
- ``topic_history.py`` connects one topic's store to delivery and to ``proto.history``.
- ``store.py`` reads the rows. ``ledger.py`` changes them, and ``retention.py`` chooses what goes.
- ``saver.py`` adds the files of version 1 (``old_files.py``) to what is imported.
- ``cursors.py`` passes stored and live messages to the host, and ``following.py`` is their registry.
- ``query.py`` and ``counting.py`` answer questions by the rule in ``matching.py``, helped by ``index.py``.
- ``retraction.py`` takes a message back.
- ``folding.py`` has the form of edits and reactions. ``amending.py`` makes ours; ``folds.py`` finds them.
- ``read_marks.py`` knows what is unread.

No module that needs SQLite is imported before a topic has history.
"""
