"""Keeps one replicated map for each topic that asks for it, on the means of ``rooms.replication``.

- ``service.py`` is the service.
- ``replica.py`` connects one topic's store to the host, to its neighbours and to timers.
- ``store.py`` reads the writes and the entries, and ``merge.py`` decides what a new write replaces.
- ``layouts.py`` finds single values in large writes.
- ``gone.py`` accounts for the devices that have gone from a group, and keeps what they replace.
- ``first_catch_up.py`` holds back the reads of a copy that the others have yet to fill.
- ``host_calls.py`` checks and signs the host's writes.

No module that needs SQLite is imported before a topic has state.
"""
