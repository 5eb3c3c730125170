"""Reads from a group's log whether the removal of a keeper has ended its enrolment."""

from __future__ import annotations

from collections.abc import Container

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant, invited_as


def has_removed_keeper(group: Group, since: int) -> bool:
    """Return whether a keeper was removed after the first ``since`` records of the log."""
    keepers = (one for one in group.log.devices if one.kind == "keeper")
    return any(end.index >= since for one in keepers for end in one.removals)


def has_opted_out(group: Group, current: Container[bytes], listed: Container[bytes]) -> bool:
    """Return whether a keeper was removed that had not been replaced, and none was invited since."""
    active = [one for one in group.roster.active.values() if one.kind == "keeper" and one.key in listed]

    def is_replaced(old: Grant) -> bool:
        if old.key in listed:
            return old.key not in current and any(one.key in current for one in active)
        # A former keeper is dropped from the list some day, which must not stop its successor's move.
        return any(one.made[0].sees(old.made[0]) for one in active)

    keepers = (one for one in group.log.devices if one.kind == "keeper" and not is_replaced(one))
    ends = [end for one in keepers for end in one.removals]
    invitations = [one.made[0] for one in group.log.grants.values() if ends and invited_as(one) == "keeper"]
    return not all(any(one.sees(end) for one in invitations) for end in ends)
