"""Answers questions about a topic's stored messages.

- ``query.py`` and ``counting.py`` go by the rule in ``matching.py``, helped by ``index.py``.
- ``known_counts.py`` remembers counts.
- ``folds.py`` finds a message's edits and reactions.
- ``read_marks.py`` knows what is unread.
"""
