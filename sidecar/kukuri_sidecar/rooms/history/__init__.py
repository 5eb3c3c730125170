"""Stores the past messages of topics that enable history, and exchanges them with neighbours.

- ``history.py`` is the service. It builds on ``rooms.replication``, as the state's does.
- ``topic_history.py`` connects one topic's store to delivery and to ``proto.history``.
- ``store.py`` reads the rows. ``ledger.py`` changes them, and ``retention.py`` chooses what goes.
- ``public`` extends those three for public topics, and erases what refused authors have written.
- ``saver.py`` adds the files of version 1 (``old_files.py``) to what is imported.
- ``placing.py`` gives public messages that are dated ahead another time, and ``places.py`` sorts by it.
- ``expiring.py`` hides and erases what a group's period has ended.
- ``folding.py`` has the form of edits and reactions.
- ``queries`` answers questions about the stored messages, and ``timeline`` builds on it. Of the files here,
  only the service imports those two.

No module that needs SQLite is imported before a topic has history.
"""
