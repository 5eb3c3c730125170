"""Lets other devices hold the files that messages and state refer to (docs/reference/files.md).

- ``service.py`` has the service and the part of each topic. Only it and ``constants.py`` load at the start.
- ``scanner.py`` finds the references in a history and a state. ``references.py`` is a room's one scanner, and
  ``following.py`` has those of all rooms.
- ``mentions.py`` records all that names a member's files, and why nothing does any more.
- ``room.py`` lists the references that a mirror may fetch and a keeper may know, and tells keepers;
  ``index.py`` records them, and has the quota. ``parts.py`` spreads those of a large message or value.
- ``fetcher.py`` fetches what the index wants, onto one of the ``shelves.py``.
- ``garbage_collector.py`` removes the pins among the ``candidates.py``; ``trash.py`` has their times.
- ``questions.py`` and ``answers.py`` are the two sides of the protocol for sealed files, and
  ``from_keeper.py`` lets ``blob.get`` use it.
- ``handovers.py`` has the work in each room with files. Its ``handover.py`` asks the ``holders.py`` about the
  files that ``stakes.py`` chooses, and saves ``receipts.py``; ``unjoined.py`` reads those for a leave.
- ``spares.py`` holds copies for members who ask, and ``adders.py`` records who has asked.
- ``at_risk.py`` says whether the removal of a keeper may lose files, and ``only_kept.py`` asks which.
"""
