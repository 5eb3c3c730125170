"""Imports httpcore2, without the look-up of its own version and its trust store, which we replace."""

from __future__ import annotations

from kukuri_sidecar.left_out import left_out

with left_out({"importlib.metadata": {"version": str}, "httpcore2._ssl": {"default_ssl_context": None}}):
    import httpcore2
    from httpcore2 import AsyncNetworkStream, ProxyError
    from httpcore2._backends.anyio import AnyIOStream

__all__ = ["AnyIOStream", "AsyncNetworkStream", "ProxyError", "httpcore2"]
