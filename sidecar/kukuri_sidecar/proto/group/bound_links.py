"""Links that admit only one device, as their maker signs its request and discards the seed.

The date of expiry, over 8,000 years away, names that device. So every member can tell which links a removal
must withdraw.
"""

from __future__ import annotations

from kukuri_sidecar.proto.group.log import Grant, terms_of
from kukuri_sidecar.wire.group_log import LAST_MS
from kukuri_sidecar.wire.hashes import content_hash

_TAG_BYTES = 5
_FIRST_MS = LAST_MS - (1 << 8 * _TAG_BYTES)


def expiry_for(person: Grant, device: bytes) -> int:
    """Return the date that marks a person's link as bound to a device."""
    tag = content_hash(b"kukuri-sidecar/group/1/bound" + person.id + device)[:_TAG_BYTES]
    return _FIRST_MS + int.from_bytes(tag)


def is_bound(link: Grant) -> bool:
    """Return whether a grant is a link for one device."""
    terms = terms_of(link)
    return link.kind == "link" and terms is not None and _FIRST_MS <= terms.expires_ms < LAST_MS


def links_for(person: Grant, device: bytes) -> list[Grant]:
    """Return the person's links that are bound to a device, also used and withdrawn ones."""
    expiry = expiry_for(person, device)
    links = (one for one in person.below if one.kind == "link")
    return [one for one in links if (terms := terms_of(one)) and terms.expires_ms == expiry]


def may_serve(link: Grant, device: bytes) -> bool:
    """Return whether a device could come by a link, if it has got hold of it."""
    return not is_bound(link) or link in links_for(link.person, device)
