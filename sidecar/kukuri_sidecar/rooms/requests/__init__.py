"""Requests and messages to one member of a topic (see docs/reference/requests.md). Both are *calls* here.

``node.direct`` carries their notes, on a stream of their own. Only ``requests``, ``desk`` and ``limits`` are
imported at start-up; the other modules are imported on first use.
"""
