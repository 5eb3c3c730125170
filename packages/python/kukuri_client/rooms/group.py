"""Who is in a room that is a group, and the calls that change that. The rules are the sidecar's."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Literal, Protocol

from kukuri_client.errors import RpcError, SidecarClosed, SidecarExit
from kukuri_client.rooms.notes import Noted, Preview, noted, preview_of, warning_of
from kukuri_client.rooms.queries import SCAN_S, flag
from kukuri_client.rooms.steps import Bell, Call, Steps, Turn, Until
from kukuri_client.session import TIMEOUT_S, Json

GROUP_TYPES = ("group.*",)
CHANGE_S = 0.05  # Events wait so long for the end of our own change.
LONGEST_WAIT_S = 300.0
_NOT_ADMITTED = {
    "code": 1330,
    "message": "no member has let this device in yet: one must be online",
    "data": {"kind": "not_admitted", "retryable": True},
}
_NOT_APPROVED = {**_NOT_ADMITTED, "message": "no admin has decided on the request to join yet"}

Role = Literal["owner", "admin", "member"]
Standing = Literal[
    "waiting", "active", "removed", "expired", "used", "withdrawn", "full", "in_doubt", "declined"
]
RequestState = Literal["unsent", "held", "busy"]
DoubtReason = Literal[
    "invitation_withdrawn", "inviter_removed", "admitter_removed", "remover_removed", "removed_meanwhile"
]


@dataclass(frozen=True)
class Person:
    """One human in a group."""

    person: str
    role: Role
    devices: list[str]
    """Endpoint ids, whether they are online or not."""
    excess: bool
    """Its invitation or link was used more often than allowed: an admin should check who has joined."""
    name: str | None = None
    """With the option ``names``: what the person has given to ``set_name``."""
    read_only: bool = False
    """An admin has forbidden the person to write."""


@dataclass(frozen=True)
class Invitation:
    """An invitation or a link of a group. Its string is not kept."""

    id: str
    """For ``withdraw``."""
    role: Literal["member", "keeper", "device"]
    person: str
    """Who has made it."""
    uses: int
    used_by: list[str]
    """The devices that it has admitted."""
    expires_at: int
    """Unix time in milliseconds."""
    state: Literal["open", "used", "expired", "withdrawn"]
    heard: bool = False
    """Another device or a keeper has heard of it."""
    approval: bool = False
    """It only lets people ask the admins, and never runs out."""
    made_at: int | None = None
    """When this device made it, in Unix ms. It is None on other devices, as a group's log has no dates."""
    seen_at: int | None = None
    """When this device first had it, in Unix ms, or None if that was before version 0.11.0."""
    withdrawal_unheard: bool = False
    """It is withdrawn, but no other device or keeper is known to have heard of that."""
    used_late_by: list[str] = field(default_factory=list)
    """The devices that it has admitted although it was withdrawn. They are in doubt at first."""


@dataclass(frozen=True)
class JoinRequest:
    """The device ``id`` asks to get in, until ``approve`` or ``decline``."""

    id: str
    greeting: str
    """A stranger's own words, which prove nothing. Show them only as plain text."""
    invitation_id: str
    claimed_at_ms: int
    """When the applicant says that it asked, in Unix ms.

    Nobody checks this, so it can even lie beyond the years of ``datetime``.
    """


@dataclass(frozen=True)
class Doubt:
    """Somebody who cannot take part until an admin decides, with ``confirm`` or ``remove``."""

    id: str
    person: str | None
    devices: list[str]
    reason: DoubtReason
    device_only: bool
    """Only this device is in doubt, not its person. Pass it on to ``remove``."""
    confirmed: bool
    """It is confirmed, and has yet to come back online."""


@dataclass(frozen=True)
class Late:
    """How much data has arrived from the device ``id``, which is no longer in the group."""

    id: str
    person: str
    brought_by: str
    messages: int
    retractions: int
    writes: int
    replaced: int
    """Values that ``revert`` can write back."""
    not_kept: int


@dataclass(frozen=True)
class View:
    """A result of ``group.members``. The defaults are those of a room that is no group."""

    standing: Standing | None = None
    person: str | None = None
    role: Role | None = None
    has_person_key: bool = False
    keepers: list[str] = field(default_factory=list)
    people: list[Person] = field(default_factory=list)
    doubt: DoubtReason | None = None
    in_doubt: list[Doubt] = field(default_factory=list)
    is_last_admin: bool = False
    pending_handovers: list[str] = field(default_factory=list)
    away: list[Person] = field(default_factory=list)
    admins_only: bool = False
    hidden: list[str] = field(default_factory=list)
    join_requests: list[JoinRequest] = field(default_factory=list)
    join_requests_full: bool = False
    awaits_approval: bool = False
    request: RequestState | None = None
    other_device_asks: bool = False
    expiry_hours: int | None = None


class Room(Protocol):
    """What a group needs of its room."""

    id: str

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for this topic."""

    def regroup(self, before: View) -> None:
        """Tell the listeners that the view has changed."""


class Group:
    """Follows ``group.members`` for one room."""

    def __init__(self, room: Room) -> None:
        self.view = View()
        self.last_person: str | None = None  # It stays after a removal, as the person's entries do.
        self._room = room
        self._reading = Turn()  # One read at a time, so that an older answer cannot replace a newer one.
        self._reads_begun = self._last_read = 0  # The second is the number of the latest that has succeeded.
        self._changes, self._change_ended = 0, Bell()

    def read(self) -> Steps[None]:
        """Read the view anew."""
        yield from self._reading.take(self._read())

    def refresh(self) -> Steps[None]:
        """Read unless the room or the process has ended; the next join reads again."""
        with suppress(RpcError, RuntimeError, SidecarExit, TimeoutError):
            yield from self.read()

    def heard(self) -> Steps[None]:
        """Follow an event. If our own change has caused it, the read after that change serves both."""
        begun = self._reads_begun
        if self._changes:
            yield Until(lambda: not self._changes, CHANGE_S, self._change_ended)
        if self._last_read <= begun:
            yield from self.refresh()

    def admitted(self, timeout_s: float) -> Steps[None]:
        """Wait, also through restarts, until a member has let this node in."""
        if not timeout_s >= 0:
            raise ValueError("timeout_s must be a number of seconds, or math.inf")
        end = time.monotonic() + timeout_s
        while self.view.standing:
            wait_s = min(max(0.0, end - time.monotonic()), LONGEST_WAIT_S)
            try:
                told = yield from self._room.call(
                    "group.wait", timeout_ms=math.ceil(1000 * wait_s), timeout_s=wait_s + TIMEOUT_S
                )
                if told["standing"] == "active":
                    yield from self.read()
                    return
            except RpcError:
                yield from self.refresh()
                raise
            except SidecarClosed:
                raise
            except (SidecarExit, TimeoutError):
                pass  # The next process goes on waiting.
            if time.monotonic() >= end:
                raise RpcError("group.wait", _NOT_APPROVED if self.view.awaits_approval else _NOT_ADMITTED)

    def invite(
        self,
        role: str,
        uses: int | None,
        expires_s: float | None,
        private_messages: bool = False,
        approval: bool = False,
    ) -> Steps[str]:
        """Return an invitation or a link."""
        terms = {"uses": uses, "expires_in_ms": None if expires_s is None else math.ceil(1000 * expires_s)}
        terms["private_messages"] = private_messages or None
        given = {name: value for name, value in terms.items() if value is not None}
        told = yield from self._room.call("topic.invite", role=role, **given, **flag("approval", approval))
        return noted(told["invitation"], told) if approval else str(told["invitation"])

    def invitations(self) -> Steps[list[Invitation]]:
        """List the invitations and links."""
        names = ("invitation_id", "role", "person", "uses", "used_by", "expires_at_ms", "state", "heard")
        more = ("approval", "made_at_ms", "seen_at_ms", "withdrawal_unheard", "used_late_by")
        found: list[Invitation] = []
        cursor = None
        while True:
            page = yield from self._room.call("group.invitations", cursor=cursor)
            found += [Invitation(*map(one.get, names + more)) for one in page["invitations"]]
            if (cursor := page["cursor"]) is None:
                return found

    def withdraw(self, invitation_id: str) -> Steps[Noted | None]:
        """Withdraw an invitation, and return the sidecar's note."""
        return warning_of((yield from self._change("group.withdraw", invitation_id=invitation_id)))

    def remove(self, whom: str, device_only: bool, hide_messages: bool, discard: bool) -> Steps[Noted | None]:
        """Remove a person, a device or a keeper, and return the sidecar's note."""
        params = {"endpoint_id": whom, "device_only": device_only, **flag("hide_messages", hide_messages)}
        params.update(flag("discard", discard))
        if hide_messages:
            return (yield from self.moderate("group.remove", **params))
        return warning_of((yield from self._change("group.remove", **params)))

    def moderate(self, method: str, **params: object) -> Steps[Noted | None]:
        """Make an admin's decision, which may have to sweep a person's messages, and return the note."""
        return warning_of((yield from self._change(method, **params, timeout_s=SCAN_S)))

    def set_expiry(self, hours: int | None, discard: bool) -> Steps[Noted | None]:
        """Set the period, and return the sidecar's note."""
        return warning_of((yield from self._change("group.set_expiry", hours=hours, discard=discard)))

    def decline(self, whom: str | Iterable[str]) -> Steps[Noted | None]:
        """Decline requests with one record of the log."""
        if ids := [whom] if isinstance(whom, str) else [*whom]:
            return (yield from self.moderate("group.decline", endpoint_ids=ids))
        return None

    def confirm(self, whom: str) -> Steps[Noted | None]:
        """Bring back one of ``in_doubt``. Return a warning in English, or None."""
        return warning_of((yield from self._change("group.confirm", endpoint_id=whom)))

    def enrol(self) -> Steps[Noted | None]:
        """Ask for one of the configured keepers. Return a warning in English, or None."""
        return warning_of((yield from self._change("group.enrol")))

    def revert(self, whom: str) -> Steps[tuple[int, int]]:
        """Write back the values that late writes have replaced. Return the numbers restored and skipped."""
        told = yield from self._change("group.revert", endpoint_id=whom)
        return told["restored"], told["skipped"]

    def set_role(self, whom: str, role: str, *, force: bool) -> Steps[Noted | None]:
        """Change a person's role, and return the sidecar's note."""
        told = yield from self._change("group.set_role", endpoint_id=whom, role=role, force=force)
        return warning_of(told)

    def preview(self, method: str, **params: object) -> Steps[Preview | None]:
        """Return the note and the reasons of a dry run."""
        told: Json = yield from self._room.call(method, **params, dry_run=True)
        return preview_of(told)

    def export_key(self, forget: bool) -> Steps[str]:
        """Return the key of this node's person."""
        call = self._change if forget else self._room.call
        return str((yield from call("group.export", forget=forget))["recovery"])

    def _change(self, method: str, **params: object) -> Steps[Json]:
        self._changes += 1
        try:
            result: Json = yield from self._room.call(method, **params)
            # The answer can overtake the event, and the caller expects to see its change.
            yield from self.refresh()
            return result
        finally:
            self._changes -= 1
            self._change_ended.ring()

    def _read(self) -> Steps[None]:
        self._reads_begun += 1
        told = yield Call("group.members", {"topic_id": self._room.id})
        self._last_read = self._reads_begun
        people = [_person_of(one) for one in told["people"]]
        names = ("endpoint_id", "person", "devices", "reason", "device_only", "confirmed")
        in_doubt = [Doubt(*(one[name] for name in names)) for one in told["in_doubt"]]
        view = View(
            told["standing"],
            told["person"],
            told["role"],
            told["has_person_key"],
            told["keepers"],
            people,
            told["doubt"],
            in_doubt,
            told["is_last_admin"],
            told["pending_handovers"],
            [_person_of({**one, "devices": [], "excess": False}) for one in told["away"]],
            told["admins_only"],
            told["hidden"],
            [
                JoinRequest(one["endpoint_id"], one["greeting"], one["invitation_id"], one["claimed_at_ms"])
                for one in told["join_requests"]
            ],
            told["join_requests_full"],
            told["awaits_approval"],
            told["request"],
            told["other_device_asks"],
            told["expiry_hours"],
        )
        if view != self.view:
            before, self.view = self.view, view
            self.last_person = view.person or self.last_person
            self._room.regroup(before)


def _person_of(told: Json) -> Person:
    return Person(told["person"], told["role"], told["devices"], told["excess"], None, told["read_only"])


def create_group(name: str, *, keeper: bool) -> Steps[str]:
    """Make a group, and return its topic id."""
    return str((yield Call("group.create", {"name": name, "keeper": keeper}))["topic_id"])
