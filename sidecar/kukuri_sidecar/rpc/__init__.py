"""JSON-RPC interface to the host application: structs, methods, events and stdio. It uses no sockets.

``stdio``, ``dispatch``, ``server`` and ``node_task`` use plain asyncio: the first answer is sent before anyio
is imported, and asyncio's pipe transport keeps round trips cheap. The node and everything below it use anyio.
"""
