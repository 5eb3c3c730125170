"""Reads the `unanswered` calls of `initialize` as their own methods would."""

from __future__ import annotations

from kukuri_sidecar.assembly.live_config import Patch
from kukuri_sidecar.errors import InvalidParams, ParseError
from kukuri_sidecar.rpc.messages import parse
from kukuri_sidecar.rpc.methods.configuration import ConfigSetParams, config_set
from kukuri_sidecar.rpc.methods.node import NodeSetOfflineParams, node_set_offline

_METHODS = {one.name: one for one in (config_set, node_set_offline)}


def patch_of(method: str, params_json: str) -> Patch | None:
    """Return the change that a call asks for; None for a dry run, and for params that its method refuses."""
    try:
        given = parse(params_json.encode())
        params = _METHODS[method].decode(given) if isinstance(given, dict) else None
    except (ParseError, InvalidParams):
        return None
    if isinstance(params, NodeSetOfflineParams):
        return Patch({"offline": params.offline})
    if isinstance(params, ConfigSetParams) and not params.dry_run:
        return Patch(params.patch, params.persist, params.masked)
    return None
