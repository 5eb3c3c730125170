"""At whom a group knocks in the DHT, and what such a knock says (docs/wire/knocks.md)."""

from __future__ import annotations

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.strangers import own_proofs
from kukuri_sidecar.wire.group_log import Hello, Request


def seeks(group: Group, peer: bytes) -> bool:
    """A member seeks the active devices. One that waits may not know them, and seeks all but the removed."""
    if group.is_in:
        return peer in group.roster.active
    is_removed = any(one.removals for one in group.log.devices_with(peer))
    return group.standing in ("waiting", "in_doubt") and (peer in group.roster.active or not is_removed)


def hello_for(group: Group, peer: bytes, *, has_met: bool) -> Hello | None:
    """Return what lets the peer judge this device: its requests, or a member's proofs."""
    if group.is_in:
        return None if has_met or _knows_us(group, peer) else _proving(group, peer)
    if not group.keys.is_saved:  # An admission would be for keys that a kill loses.
        return None
    if request := group.own_application():
        from kukuri_sidecar.proto.group.applications import applied

        return Hello(False, (), (), (), b"", applied(group, request))
    requests = tuple(group.requests())
    return Hello(False, (), (), requests) if requests else None


def _knows_us(group: Group, peer: bytes) -> bool:
    """Whoever has let us in, or came after us, has our admission."""
    own, other = group.own, group.roster.active.get(peer)
    return bool(own and other and (other.made[0].sees(own.made[0]) or other in own.made[0].chain))


def _proving(group: Group, peer: bytes) -> Hello:
    """The peer needs only the key of our invitation, and whole requests would not fit beside the proofs."""
    named = tuple(Request(one.key, one.device, b"", b"") for one in group.requests()[:1])
    return Hello(False, (), (), named, own_proofs(group, peer))
