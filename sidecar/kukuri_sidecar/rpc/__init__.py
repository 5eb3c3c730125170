"""The JSON-RPC interface to the host application. It runs over stdio and opens no sockets.

The node uses anyio, but ``stdio``, ``dispatch``, ``server`` and ``node_task`` use plain asyncio. That lets
the process send its first response before importing anyio. asyncio's pipe transport also keeps the overhead
per RPC call low.
"""
