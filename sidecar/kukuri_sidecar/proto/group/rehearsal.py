"""Copies a group, so that a dry run can make the real change and then drop it."""

from __future__ import annotations

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_log import encode_record


def copy_of(group: Group) -> Group:
    """Return the same device with a log of its own, which nobody saves or sends."""
    copy = Group(group.keys, group.device, group.rng, group.wall_ms)
    copy.keyring.former, copy.sealed_keys = group.keyring.former, group.sealed_keys
    for entry in group.log.entries:
        copy.log.add(encode_record(entry.record), is_trusted=True)
    copy.keyring.update()
    copy.refusal, copy.claims = group.refusal, dict(group.claims)
    copy.lent_key, copy.lent_request = group.lent_key, group.lent_request
    copy.keeps_person, copy.kin = group.keeps_person, set(group.kin)
    copy.can_borrow_key = group.can_borrow_key
    return copy
