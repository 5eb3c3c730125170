"""What a user should know after linking, removing or leaving."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kukuri_sidecar.node.groups.membership import Membership
from kukuri_sidecar.node.topics.leaving import LAST_ADMIN
from kukuri_sidecar.proto.group.asking import public_key
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.wire.group_keys import GroupKeys

OTHER_PERSON = (
    "the link was not used, as this device is already in the group: to join as another person, leave the "
    "group first or use another profile"
)
HOLDS_KEY = "this device may hold its person's key, with which a thief can add another device"
RECOVERY_KEY = (
    "from now on this person's recovery key opens no new private messages: to bring them to a new device, "
    "use a link with private messages"
)
SAME_LINK = "these devices came by the same link and stay in the group, so check whose they are: {}"
UNHEARD = "no member is online{}: until one has heard of it, members write to the removed one"
PAUSED = UNHEARD.format(" for this device until the paused group is resumed")
BEHIND = (
    "this device has not caught up with the group, so what it has missed of the removed device is undone: "
    "members whom that let in are in doubt until group.confirm, and messages that it took back for others "
    "return; always catch up with a member first, by topic.sync or a room's synced()"
)
TAKES_KEY = (
    "this device had the person's key, which a link does not pass on: unless a device that stays has "
    "joined with the recovery key, none can link or remove devices until it does"
)
LEAVES_KEY_TO_ACCOUNT = (
    "this device had the person's key, so the others now link or remove devices here only while unlocked"
)
UNLESS_LINKED = ", unless another device uses or has used the open link"
UNFINISHED = "the handover of earlier private messages has not finished for these devices: {}"
OPEN_PROMISE = "a link with private messages is still open, but a device that uses it will not get them"


def of_link(group: Group, offer: GroupKeys) -> str | None:
    """Warn a device that is in the group of a link, unless that is known to be its own person's."""
    if offer.person or offer.is_keeper or not offer.ticket or not (own := group.own):
        return None
    links = group.log.by_key.get(public_key(offer.ticket), ())
    return None if any(one.person.key == own.person.key for one in links) else OTHER_PERSON


def of_removal(
    membership: Membership, targets: Sequence[Grant], *, names_siblings: bool = True
) -> Iterator[str]:
    """Yield the warnings for a removal that is about to be made."""
    group, neighbors = membership.group, membership.topic.join.neighbors
    own, active = group.own, group.roster.active.values()
    devices = [one for one in targets if one.kind == "device"]
    removed = [one for one in devices if one is not own]
    staying = [one for one in active if one is not own and not any(up in targets for up in one.chain)]
    if any(_link_of(group, one) is None for one in devices):
        yield HOLDS_KEY
    links = {_link_of(group, one) for one in removed} - {None}
    if names_siblings and (siblings := [one for one in staying if _link_of(group, one) in links]):
        yield SAME_LINK.format(_ids(siblings))
    counted = group.roster.counted
    if not all(
        any(end in counted and membership.is_heard(end.id) for end in one.removals) for one in targets
    ):
        if not neighbors:
            yield UNHEARD.format("") if membership.topic.is_open else PAUSED
        elif staying and not any(one.key in neighbors for one in staying):
            yield UNHEARD.format(" except the removed one")
    if own and any(one.person is own.person for one in removed) and not membership.has_caught_up:
        yield BEHIND
    if removed:
        yield RECOVERY_KEY


def of_removal_from_all(memberships: Iterable[Membership], device: bytes) -> str | None:
    """Return the warnings for an account's removal that is about to be made, each with its groups."""
    names: dict[str, list[str]] = {}
    for membership in memberships:
        group, topic = membership.group, membership.topic
        grant = group.roster.active.get(device)
        if grant and group.own and grant.person is group.own.person:
            # An account also removes the strangers that came by the same link.
            for warning in of_removal(membership, [grant], names_siblings=False):
                names.setdefault(warning, []).append(repr(topic.settings.name or topic.topic_id.hex()))
    return "; ".join(f"in {', '.join(some)}: {warning}" for warning, some in names.items()) or None


class Departure:
    """Create it before this device leaves, and ask for the warnings after the wait."""

    def __init__(self, membership: Membership) -> None:
        self._group, self._conversations = membership.group, membership.conversations
        self._own, self._heirs = self._group.own, self._conversations.heirs()
        self._had_key, self._was_last_admin = bool(self._group.stored_key), self._group.is_last_admin

    def warnings(self, *, is_handed_over: bool) -> Iterator[str]:
        """A handover that no neighbour has confirmed counts as unfinished."""
        group, own = self._group, self._own
        if own is None:
            return
        if self._was_last_admin:
            yield LAST_ADMIN + (UNLESS_LINKED if group.open_links(own.person) else "")
        staying = [one for one in group.roster.active.values() if one.person is own.person and one is not own]
        if self._had_key and staying and all(_link_of(group, one) for one in staying):
            yield LEAVES_KEY_TO_ACCOUNT if group.keeps_person else TAKES_KEY
        if heirs := [*self._conversations.heirs(), *(() if is_handed_over else self._heirs)]:
            yield UNFINISHED.format(_ids(heirs))
        if self._conversations.has_open_promise:
            yield OPEN_PROMISE


def _link_of(group: Group, device: Grant) -> Grant | None:
    via = group.log.via_of(device.made[0])
    return via if via and via.kind == "link" else None


def _ids(devices: Iterable[Grant]) -> str:
    return ", ".join(sorted({one.key.hex() for one in devices}))
