"""Whole production nodes on a virtual clock, behind routers, with a relay, a pkarr relay and a DHT.

``loop`` is the event loop, ``internet`` has the routers and ``servers`` what stands behind them. ``system``
replaces the operating system for the program, and ``laptop`` runs it there. ``stories``, ``bad_lines``,
``lives`` and ``traffic`` are the experiments, which `make town` runs. ``host`` lets a test drive a laptop as
it would a process, and ``keeper`` runs `serve keeper` on one.
"""
