"""Imports httpcore2 without its blocking half and its version, and with our own SOCKS and trust store."""

from __future__ import annotations

from kukuri_sidecar.left_out import left_out

_UNUSED = ("_api", "_async.socks_proxy", "_backends.mock", "_backends.sync", "_ssl", "_sync")
# The package sets ``__module__`` on the classes that it exports, so the stubs must be classes.
with left_out(
    {"importlib.metadata": {"version": str}}
    | {f"httpcore2.{name}": {"__getattr__": lambda name: type(name, (), {})} for name in _UNUSED}
):
    import httpcore2
    from httpcore2 import AsyncNetworkStream, ProxyError
    from httpcore2._backends.anyio import AnyIOStream

__all__ = ["AnyIOStream", "AsyncNetworkStream", "ProxyError", "httpcore2"]
