"""Joins QUIC streams of the host's own protocols to local sockets (docs/reference/streams.md).

- ``service.py`` has the service and the part of each topic. It loads the modules below on first use.
- ``exchange.py`` runs the listeners and forwards of ``ends.py``, and decides who gets in.
- ``hub.py`` has the streams of one connection, and ``pipe.py`` moves the bytes of one.
"""
