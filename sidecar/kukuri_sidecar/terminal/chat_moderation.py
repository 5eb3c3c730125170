"""Moderation in ``chat``: the admins' commands, and remarks on rulings and on requests to join."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime

from kukuri_sidecar.terminal.chat_people import SHORT
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.host import Json, RpcError, SidecarGone

HELP = (
    "For admins: /invite approval prints an invitation by which anybody can ask, /withdraw approval ends it. "
    "/requests lists who asks, /approve ID and /decline ID or all decide. /hide WHO removes a person and "
    "hides their messages, /unhide ID shows them again. /read-only WHO and /writable WHO forbid and allow "
    "writing, /admins-only on or off lets only admins post. /expiry HOURS or off has messages erased after "
    "that time; add discard to include those that the group has."
)
_COMMANDS = (
    "/admins-only",
    "/expiry",
    "/withdraw",
    "/requests",
    "/approve",
    "/decline",
    "/hide",
    "/unhide",
    "/read-only",
    "/writable",
)
# Key: ``request`` of ``group.members``. Value: the line for the applicant.
_OWN_REQUEST = {
    "held": "a member or keeper holds your request, so you need not stay online",
    "busy": "the group's list of requests is full; this device keeps asking",
}
# Key: a kind of state. Value: the lines for its beginning and its end.
_STATES = {
    "admins_only": ("only admins can post", "every member can post again"),
    "expiry": ("messages expire after {hours} hours", "messages no longer expire"),
    "read_only": ("{who} is read-only", "{who} can write again"),
    "hidden": ("the messages of {who} are hidden", "the messages of {who} are shown again"),
    "full": ("the list of requests is full; /decline all empties it", "the list of requests has room again"),
}
_State = tuple[str, str]  # its kind, and the person, the hours or ""


def is_misspelt(word: str) -> bool:
    """Return whether a word is one of these commands but for its case and its hyphen."""
    return word.lower().replace("_", "").replace("-", "") in (one.replace("-", "") for one in _COMMANDS)


class ChatModeration:
    """``call`` is for the group, ``label`` names a person, and ``find`` gives the one that a user means."""

    def __init__(
        self,
        call: Callable[..., Json],
        say: Callable[[str, str], None],
        label: Callable[[str], str],
        find: Callable[[str], str],
    ) -> None:
        self._call, self._say, self._label, self._find = call, say, label, find
        self.hidden: frozenset[str] = frozenset()
        self.expiry_hours: int | None = None
        self._states: list[_State] = []
        self._shown: dict[str, Json] = {}  # The requests, by device.
        self._own_request: str | None = None
        self._reading = threading.Lock()  # An older answer must not replace a newer one.
        self._is_stale = threading.Event()
        self._is_over = False

    def on_event(self, event: Json) -> None:
        """Take an event. This makes no call, as the same thread reads the answers."""
        if event["type"] in ("group.changed", "group.join_request", "lagged"):
            self._is_stale.set()

    @contextmanager
    def following(self) -> Iterator[None]:
        """Print the present rulings and requests, and then their changes from a thread."""
        self._read()
        thread = threading.Thread(target=self._follow, name="moderation", daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._is_over = True
            self._is_stale.set()
            thread.join()

    def hides(self, person: str | None) -> bool:
        """Return whether a person is hidden. It asks anew, as a retraction can overtake the ruling."""
        if person not in self.hidden:
            self._read()
        return person in self.hidden

    def show_own_request(self, request: str | None) -> None:
        """Tell an applicant what has become of the request."""
        before, self._own_request = self._own_request, request
        if request != before and request in _OWN_REQUEST:
            self._say(_OWN_REQUEST[request], "")

    def show_all(self, members: Json) -> None:
        """Print what a result of ``group.members`` says beside its people."""
        for kind, person in _states_of(members):
            if kind != "read_only":
                self._show_state(kind, person, is_on=True)
        for request in members["join_requests"]:
            self._show_request(request)

    def obey(self, command: str, rest: str) -> bool:
        """Carry out a command; return False if it is none of these. Raises RpcError and UnusableInput."""
        match command, rest:
            case "/invite", "approval":
                made = self._change("topic.invite", approval=True)
                self._say("whoever has this invitation can ask the admins: ", made["invitation"])
            case "/withdraw", "approval":
                self._withdraw()
            case "/requests", "":
                for request in self._requests():
                    self._show_request(request)
            case "/approve", who if who:
                self._change("group.approve", endpoint_id=self._applicant(who))
            case "/decline", who if who:
                ids = (
                    [one["endpoint_id"] for one in self._requests()]
                    if who == "all"
                    else [self._applicant(who)]
                )
                self._change("group.decline", endpoint_ids=ids)
                self._say(f"requests declined: {len(ids)}", "")
            case "/hide", who if who:
                self._change("group.remove", endpoint_id=self._find(who), hide_messages=True)
            case "/unhide", who if who:
                self._change("group.unhide", endpoint_id=self._find(who))
            case "/read-only" | "/writable", who if who:
                self._change(
                    "group.set_read_only", endpoint_id=self._find(who), read_only=command == "/read-only"
                )
            case "/admins-only", "on" | "off":
                self._change("group.set_admins_only", admins_only=rest == "on")
            case "/expiry", _ if found := re.fullmatch(r"off|([0-9]{1,9})( discard)?", rest):
                self._set_expiry(int(found[1]) if found[1] else None, discard=bool(found[2]))
            case _ if command in _COMMANDS:
                self._say(HELP, "")
            case _:
                return False
        return True

    def _change(self, method: str, **params: object) -> Json:
        done = self._call(method, **params)
        self._read()  # A script may end before the thread has heard.
        for note in done.get("notes", ()):
            self._say(note["message"], "")
        return done

    def _set_expiry(self, hours: int | None, *, discard: bool) -> None:
        try:
            self._change("group.set_expiry", hours=hours, discard=discard)
        except RpcError as error:
            if error.kind == "invalid_params":
                raise UnusableInput("give the period in hours, from 24 up to ten years") from error
            if error.kind != "last_copy":
                raise
            raise UnusableInput(
                f"the messages that the group has would expire too: /expiry {hours} discard insists"
            ) from error

    def _withdraw(self) -> None:
        """Admins who were apart may have made one each."""
        found: list[Json] = []
        cursor = None
        while True:
            page = self._call("group.invitations", cursor=cursor)
            found += [one for one in page["invitations"] if one["approval"] and one["state"] == "open"]
            if (cursor := page["cursor"]) is None:
                break
        if not found:
            raise UnusableInput("no such invitation is open")
        for one in found:
            self._change("group.withdraw", invitation_id=one["invitation_id"])
        self._say("the invitation is withdrawn, and its requests are dropped", "")

    def _requests(self) -> list[Json]:
        members = self._call("group.members")
        if not members["join_requests"]:
            raise UnusableInput(
                "only admins see requests" if members["role"] == "member" else "nobody asks to join"
            )
        return list(members["join_requests"])

    def _applicant(self, who: str) -> str:
        """A stranger can make an id that begins like another, so a few digits are not enough."""
        found = [str(one["endpoint_id"]) for one in self._requests() if one["endpoint_id"].startswith(who)]
        if len(found) != 1 or len(who) < SHORT:
            raise UnusableInput(f"give at least {SHORT} digits of one id that /requests lists")
        return found[0]

    def _follow(self) -> None:
        # The main thread meets and reports the same error with its next request or print.
        with suppress(SidecarGone, BrokenPipeError):
            while self._is_stale.wait():
                self._is_stale.clear()
                if self._is_over:
                    return
                self._read()

    def _read(self) -> None:
        with self._reading, suppress(RpcError):
            members = self._call("group.members")
            before, self._states = self._states, _states_of(members)
            self.hidden = frozenset(members["hidden"])
            present = {one["person"] for one in members["people"]}
            self.expiry_hours = members["expiry_hours"]
            for kind, person in before if members["standing"] == "active" else ():
                if kind == "expiry" and self.expiry_hours:
                    continue  # The new period is shown below.
                if (kind, person) not in self._states and (kind != "read_only" or person in present):
                    self._show_state(kind, person, is_on=False)
            for kind, person in self._states:
                if (kind, person) not in before:
                    self._show_state(kind, person, is_on=True)
            for request in members["join_requests"]:
                if self._shown.get(request["endpoint_id"]) != request:
                    self._show_request(request)
            self._shown = {one["endpoint_id"]: one for one in members["join_requests"]}

    def _show_state(self, kind: str, person: str, *, is_on: bool) -> None:
        who = "" if kind == "expiry" else self._label(person)
        self._say(_STATES[kind][not is_on].format(who=who, hours=person), "")

    def _show_request(self, request: Json) -> None:
        """The greeting comes last, so that nothing of ours can seem to follow from it."""
        claim = _claimed_date(request["claimed_at_ms"])
        head = f"{request['endpoint_id']} asks to join (/approve or /decline ID), {claim}"
        self._say(f"{head}, and says: " if request["greeting"] else head, request["greeting"])


def _claimed_date(claimed_ms: int) -> str:
    try:
        return f"claims to have asked on {datetime.fromtimestamp(claimed_ms / 1000):%Y-%m-%d %H:%M}"
    except (ValueError, OverflowError, OSError):
        return "claims an impossible date"


def _states_of(members: Json) -> list[_State]:
    return [
        *([("admins_only", "")] if members["admins_only"] else []),
        *([("expiry", str(members["expiry_hours"]))] if members["expiry_hours"] else []),
        *(("read_only", one["person"]) for one in members["people"] if one["read_only"]),
        *(("hidden", person) for person in members["hidden"]),
        *([("full", "")] if members["join_requests_full"] else []),
    ]
