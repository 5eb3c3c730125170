"""Lets other devices hold the files that messages and state refer to (docs/reference/files.md).

- ``service.py`` has the service and the part of each topic. Only it and ``constants.py`` load at the start.
- ``scanner.py`` finds a topic's references, and ``trash.py`` records the files that have lost theirs.
- ``room.py`` notes one topic's references and tells keepers; ``index.py`` records them, and has the quota.
- ``parts.py`` spreads the files of a large message or value over several references.
- ``collector.py`` fetches what the index wants, onto one of the ``shelves.py``; ``sweeper.py`` deletes it.
- ``freeing.py`` deletes a member's files that nothing names, which ``tracker.py`` notes in ``mentions.py``.
- ``questions.py`` and ``answers.py`` are the two sides of the protocol for sealed files, and
  ``from_keeper.py`` lets ``blob.get`` use it.
- ``handovers.py`` has the work in each room with files. Its ``handover.py`` asks the ``holders.py`` about the
  files that ``stakes.py`` chooses, and saves ``receipts.py``; ``unjoined.py`` reads those for a leave.
- ``spares.py`` holds copies for members who ask, and ``spare_sweeper.py`` deletes them.
- ``at_risk.py`` says whether the removal of a keeper may lose files.
"""
