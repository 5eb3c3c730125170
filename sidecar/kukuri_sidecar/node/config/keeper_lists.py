"""Warns of lists of keepers that are valid, but cannot do what they ask for."""

from __future__ import annotations

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.wire.ticket import parse_peer

KEEPER_FIELDS = frozenset({"keepers", "former_keepers", "keeper_copies"})


def keeper_warnings(config: Config, *, is_server: bool) -> tuple[str, ...]:
    """Two tickets with one id count as one keeper. A server names former keepers to copy their files."""
    count = len({parse_peer(one).endpoint_id for one in config.keepers})
    warnings: tuple[str, ...] = ()
    if config.keeper_copies > max(count, 1):
        warnings += (
            f"keeper_copies: {config.keeper_copies} copies need as many different `keepers`, but the list "
            f"has {count}: add a ticket, or lower the number",
        )
    if config.former_keepers and not (count or is_server):
        warnings += (
            "former_keepers: `keepers` is empty, so nothing moves and new groups get no keeper: add a ticket",
        )
    return warnings
