"""Decides what a member does about each configured keeper, for one group (docs/wire/enrolment.md).

Invariants:
- Only `check` and `invite` name the group to the keeper.
- A keeper that the group has removed hears of it again only at an admin's wish, and an account's never does.
- A former keeper gets no group that it did not have.
- No keeper is added to a group that has enough.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Choice(Enum):
    """What is to be done about a keeper."""

    LEAVE_ALONE = auto()
    CHECK = auto()  # Ask whether it still holds the group, and offer the group again if it does not.
    INVITE = auto()
    CALL = auto()  # Connect, ever more rarely. If an admin has let it in meanwhile, it lists the group to us.
    CALL_ONCE = auto()  # The same, but once in this process.


class GroupFacts(NamedTuple):
    """What a group's log and this device's settings say about the group's keepers."""

    missing: int = 0  # How many more current keepers the group should have.
    has_any: bool = False
    has_listed: bool = False  # It has a keeper of `keepers` or `former_keepers`.
    has_removed: bool = False  # It has removed a keeper at some time.
    has_opted_out: bool = False  # It has removed one that had no successor, and has invited none since.
    is_declined: bool = False  # It was created with `keeper: false`.
    is_marked: bool = False  # The host has enrolled it on this device, and that is not finished.
    is_wished: bool = False  # It is marked, and has removed no keeper since.
    is_home: bool = False
    can_invite: bool = False

    @property
    def follows(self) -> bool:
        """Whether it has a configured keeper, and moves and doubles with the configuration."""
        return self.has_listed and not self.has_opted_out

    @property
    def wants_mark(self) -> bool:
        """Whether an unlock marks this home, which is all that its host can do to enrol it."""
        return self.follows or not (self.has_any or self.has_removed)


class KeeperFacts(NamedTuple):
    """What is known of one keeper of `keepers` or `former_keepers`."""

    is_current: bool = True
    is_in: bool = False
    is_in_doubt: bool = False  # It has not shown that it holds the group.
    was_removed: bool = False
    was_tried: bool = False  # This process has met it, or has called it in vain.


def choose(group: GroupFacts, keeper: KeeperFacts) -> Choice:
    """Return what to do about a keeper."""
    if keeper.is_in:
        is_due = keeper.is_in_doubt or (group.is_marked and keeper.is_current)
        return Choice.CHECK if is_due else Choice.LEAVE_ALONE
    if not keeper.is_current or group.missing <= 0:
        return Choice.LEAVE_ALONE
    if group.can_invite and _is_welcome(group, keeper):
        return Choice.INVITE
    if keeper.was_removed or (group.is_declined and not group.has_listed):
        return Choice.LEAVE_ALONE
    if group.has_any:
        return Choice.CALL
    return Choice.LEAVE_ALONE if keeper.was_tried else Choice.CALL_ONCE


def _is_welcome(group: GroupFacts, keeper: KeeperFacts) -> bool:
    # An unlock marks the home too, and is no wish to have such a keeper back, or a further one.
    if group.is_home and (keeper.was_removed or (group.has_any and not group.has_listed)):
        return False
    return group.is_wished or (group.follows and not keeper.was_removed)
