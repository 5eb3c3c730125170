"""Groups in ``chat``: getting in, the commands that manage one, and the changes of its members.

Nothing here calls ``topic.leave``, which would end this device in the group and erase its keys.
"""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable
from datetime import datetime

from kukuri_sidecar.common_types import DOUBT_TEXTS
from kukuri_sidecar.terminal.chat_moderation import ChatModeration
from kukuri_sidecar.terminal.chat_people import NAME_CHARS, SHORT
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.outbox import DELIVERY_S
from kukuri_sidecar.terminal.screen import warn
from kukuri_sidecar.wire.pasted import clean_id
from kukuri_sidecar.wire.topic_names import tidy_name

LOSSES = {
    "unsent": "some of the group's content is only on this device (wait until a member is online)",
    "files": "no other holder is confirmed for some files (wait until a member is online)",
    "last_reader": "no other device could read the group (/invite somebody or /link a device first)",
    "last_admin": "the group would lack an owner or admin (/role WHO owner with both online, or /export)",
    "last_key": "only this device has your key, or can read some of your private messages (/export the key)",
    "keeper_files": "only it holds some files of people who have gone (fetch them in an app first)",
    "messages": "the messages that the group has would expire too",
}
LEAST_ID_CHARS = 6  # Ours: a shorter word of hex digits, such as "ada", is more likely a name.
WAIT_MS = 500  # On Windows, Ctrl-C is noticed only between calls.
HELP = (
    "/people lists the group, /invite lets one person in, /invite keeper a keeper, /link another device of "
    "yours. /remove WHO removes a person or keeper, /unlink ID one device. /confirm ID and /refuse ID "
    "settle a doubt, /revert ID undoes late writes, /export prints your key. /role WHO ROLE makes an owner, "
    "an admin or a member."
)
# Key: the role of ``topic.invite``. Value: what such an invitation lets in.
_ADMITS = {"member": "one person", "keeper": "one keeper, which cannot read,", "device": "one device as you"}
# Key: ``change`` in a ``group.changed`` event. Value: the line for it.
_CHANGES = {
    "joined": "{who} has joined the group",
    "role": "{who} now has the role {role}",
    "removed": "{who} is no longer in the group",
    "device_added": "{who} has added the device {device}",
    "device_removed": "{who} no longer has the device {device}",
    "keeper_added": "the keeper {device} has joined the group",
    "keeper_removed": "the keeper {device} is no longer in the group",
}


def groups_named(host: Host, name: str) -> list[Json]:
    """Return the profile's groups with this beginning of an id, or else with this name in any case."""
    return private_named(host, name, is_group=True)


def private_named(host: Host, name: str, *, is_group: bool) -> list[Json]:
    """Do the same for the groups, or for the other private topics whose keys the profile has."""
    topics: list[Json] = []
    cursor = None
    while True:
        page = host.call("topic.list", cursor=cursor)
        topics += [
            one for one in page["topics"] if bool(one["standing"]) == is_group and one["access"] == "private"
        ]
        if (cursor := page["cursor"]) is None:
            break
    by_id = [one for one in topics if len(name) >= SHORT and one["topic_id"].startswith(name.lower())]
    return by_id or [one for one in topics if _folded(one["name"] or "") == _folded(name)]


def invitation_label(role: str, made: Json) -> str:
    """Return the words before an invitation that ``topic.invite`` has made."""
    until = datetime.fromtimestamp(made["expires_at_ms"] / 1000)
    return f"this lets in {_ADMITS[role]} until {until:%Y-%m-%d %H:%M}: "


class ChatGroup:
    """One group. ``say`` prints remarks, each with the text after it; ``tell`` a line for programs."""

    def __init__(self, say: Callable[[list[tuple[str, str]]], None], tell: Callable[[Json], None]) -> None:
        self._say_all, self._tell = say, tell
        self._names: dict[str, str] = {}  # By person, and kept when it goes offline.
        self._current: set[str] = set()  # The persons whose name comes from their presence.
        self._own_id = self._own_person = self.topic_id = ""
        self._is_removed = False
        self._is_in_doubt = False
        self._asked: str | None = None  # Our own id, if its removal has just been refused.
        self._forced: str | None = None  # The same for the person of a promotion.
        self.moderation = ChatModeration(self._call, self._say, self.label, self._person_named)

    def open(self, host: Host, own_id: str, params: Json) -> None:
        """Join by ``invitation``, or open or make the group ``name``. Raises UnusableInput and RpcError."""
        self._host, self._own_id = host, own_id
        if "invitation" in params:
            opened = host.call("topic.join", **params)
        elif len(found := groups_named(host, params["name"])) > 1:
            ids = ", ".join(f"{one['topic_id'][:SHORT]} ({one['standing']})" for one in found)
            raise UnusableInput(f"several groups have this name; give one of these ids in its place: {ids}")
        elif found:
            opened = host.call(
                "topic.join", topic_id=found[0]["topic_id"], access="private", bootstrap=params["bootstrap"]
            )
        else:
            opened = host.call("group.create", name=params["name"])
            self._say("this profile had no group of this name, so it is new, and you own it", "")
        if opened["note"]:
            warn(f"warning: {opened['note']}")
        self.topic_id = opened["topic_id"]

    def wait_until_in(self) -> bool:
        """Return False if a script has waited for DELIVERY_S. Raises RpcError if we are refused or out."""
        deadline = time.monotonic() + DELIVERY_S
        members = self._call("group.members")
        if members["standing"] == "in_doubt":
            self._is_in_doubt = True
        else:
            members = self._call("group.wait", timeout_ms=0)
        if members["standing"] == "waiting":
            self._tell({"type": "group", "topic_id": self.topic_id, **members})
            awaited = "a member to let you in; any who is online does it"
            if members["awaits_approval"]:
                awaited = "an admin to approve your request"
            self._say(f"waiting for {awaited}", "")
            while (members := self._call("group.wait", timeout_ms=WAIT_MS))["standing"] == "waiting":
                self.moderation.show_own_request(members["request"])
                if time.monotonic() > deadline and not (sys.stdin and sys.stdin.isatty()):
                    who = "admin" if members["awaits_approval"] else "member"
                    warn(f"no {who} has let you in within {DELIVERY_S:.0f} s; run this again to wait on")
                    return False
            self._say("you are in", "")
        self._own_person = members["person"]
        self._show_doubts(members)
        self._tell({"type": "group", "topic_id": self.topic_id, **members})
        return True

    def learn(self, person: str | None, name: object, *, is_current: bool) -> None:
        """Note what a person calls itself. A message may be old, so its name yields to presence."""
        if person and isinstance(name, str) and name.strip() and (is_current or person not in self._current):
            self._names[person] = name.strip()[:NAME_CHARS]
            if is_current:
                self._current.add(person)

    def on_event(self, event: Json) -> None:
        """Take an event of the group. This makes no call, as the same thread reads the answers."""
        self.moderation.on_event(event)
        if event["type"] == "topic.member":
            self.learn(event["person"], event["state"].get("name"), is_current=True)
        elif event["type"] == "group.doubt":
            self._show_doubts(event)
        elif event["type"] == "group.late":
            who, by = self.label(event["person"]), event["brought_by"][:SHORT]
            undo = f"; to undo its writes: /revert {event['endpoint_id']}" if event["replaced"] else ""
            self._say(f"{by} has brought data from a device of {who} that is out of the group{undo}", "")
        elif event["type"] == "group.changed":
            was_in_doubt, self._is_in_doubt = self._is_in_doubt, event["standing"] == "in_doubt"
            if self._is_in_doubt and not was_in_doubt:
                self._say("this device is in doubt until an admin confirms it; /people tells why", "")
            elif was_in_doubt and event["standing"] == "active":
                self._say("you are in again", "")
            was_removed, self._is_removed = self._is_removed, event["standing"] == "removed"
            if self._is_removed and not was_removed:
                self._say("you were removed from the group: you get no new messages, and cannot write", "")
            # The event of our own admission lists everybody as new.
            elif event["standing"] == "active" and all(
                one["endpoint_id"] != self._own_id for one in event["changes"]
            ):
                self._show_changes(event["changes"])

    def obey(self, line: str) -> bool:
        """Carry out a command; return False if the line is none."""
        command, _, rest = " ".join(line.split()).partition(" ")
        if re.fullmatch(f"[0-9a-f]{{{LEAST_ID_CHARS},}}", bare := clean_id(rest)):
            rest = bare
        try:
            if self.moderation.obey(command.lower(), rest.lower()):
                return True
            match command.lower(), rest.lower():
                case "/people", "":
                    self._show_people()
                case "/invite", "" | "member" | "keeper":
                    self._invite(rest.lower() or "member")
                case "/link", "":
                    self._invite("device")
                case ("/remove" | "/unlink") as verb, who if who:
                    self._remove(who, device_only=verb == "/unlink")
                case ("/confirm" | "/refuse") as verb, who if who:
                    self._settle(who, is_confirmed=verb == "/confirm")
                case "/role", words if match := re.fullmatch("(.+) (owner|admin|member)", words):
                    self._set_role(match[1], match[2])
                case "/revert", who if who:
                    done = self._call("group.revert", endpoint_id=who)
                    self._say(f"values restored: {done['restored']}, skipped: {done['skipped']}", "")
                case "/export", "":
                    key = self._call("group.export")["recovery"]
                    self._say("keep this key secret; whoever joins with it is you: ", key)
                case (
                    "/confirm"
                    | "/refuse"
                    | "/revert"
                    | "/role"
                    | "/export"
                    | "/people"
                    | "/invite"
                    | "/link"
                    | "/remove"
                    | "/unlink",
                    _,
                ):
                    self._say(HELP, "")
                case _:
                    return False
        except (RpcError, UnusableInput) as exc:
            self._say(f"{command.lower()}: {exc}", "")
        return True

    def _call(self, method: str, **params: object) -> Json:
        return self._host.call(method, topic_id=self.topic_id, **params)

    def label(self, person: str) -> str:
        """The id comes first, so that no name can pass for another person's id."""
        name = "you" if person == self._own_person else self._names.get(person)
        return (
            f"{person[:SHORT]} ({name})" if name and person not in self.moderation.hidden else person[:SHORT]
        )

    def _show_changes(self, changes: list[Json]) -> None:
        whole = {one["person"] for one in changes if one["change"] in ("joined", "removed")}
        for one in changes:
            if not (one["endpoint_id"] and one["person"] in whole):
                who, device = self.label(one["person"] or ""), (one["endpoint_id"] or "")[:SHORT]
                self._say(_CHANGES[one["change"]].format(who=who, device=device, role=one["role"]), "")

    def _say(self, head: str, text: str) -> None:
        self._say_all([(head, text)])

    def _show_people(self) -> None:
        members, lines = self._call("group.members"), []
        for one in members["people"]:
            devices = " ".join(device[:SHORT] for device in one["devices"]) or "none"
            excess = "; came by an invitation that was used too often" if one["excess"] else ""
            marks = ("; read-only" if one["read_only"] else "") + excess
            lines.append((f"{one['role']:<7}", f"{self.label(one['person'])}  devices: {devices}{marks}"))
        self._say_all(lines + [("keeper ", keeper[:SHORT]) for keeper in members["keepers"]])
        self.moderation.show_all(members)
        self._show_doubts(members)

    def _show_doubts(self, told: Json) -> None:
        if reason := told.get("doubt"):
            self._say(f"this device is in doubt: {DOUBT_TEXTS[reason]}; ask an admin to confirm it", "")
            return
        for one in told["in_doubt"]:
            device = one["endpoint_id"][:SHORT]
            who = self.label(one["person"]) if one["person"] else "a keeper"
            step = "it is confirmed" if one["confirmed"] else f"an admin can /confirm or /refuse {device}"
            self._say(f"the device {device} of {who} is in doubt: {DOUBT_TEXTS[one['reason']]}; {step}", "")

    def _settle(self, who: str, *, is_confirmed: bool) -> None:
        found = [
            one
            for one in self._call("group.members")["in_doubt"]
            if any(key.startswith(who) for key in (one["person"] or "", *one["devices"]))
        ]
        if len(found) != 1 or len(who) < LEAST_ID_CHARS:
            raise UnusableInput("give the id of one device that /people lists as in doubt")
        (one,) = found
        if is_confirmed:
            done = self._call("group.confirm", endpoint_id=one["endpoint_id"])
        else:
            done = self._call("group.remove", endpoint_id=one["endpoint_id"], device_only=one["device_only"])
        self._say("confirmed" if is_confirmed else "refused", "")
        if done["note"]:
            self._say(done["note"], "")

    def _invite(self, role: str) -> None:
        made = self._call("topic.invite", role=role)
        self._say(invitation_label(role, made), made["invitation"])

    def _set_role(self, who: str, role: str) -> None:
        bare = clean_id(who)
        person = self._person_named(bare if re.fullmatch(f"[0-9a-f]{{{LEAST_ID_CHARS},}}", bare) else who)
        forced, self._forced = self._forced, None
        try:
            done = self._call("group.set_role", endpoint_id=person, role=role, force=forced == person)
        except RpcError as error:
            if error.kind != "not_permitted" or error.details["needs"] != "update":
                raise
            self._forced = person
            devices = ", ".join(one[:SHORT] for one in error.details["endpoint_ids"])
            text = f"these may be too old for a second owner, and would miss later removals: {devices}"
            raise UnusableInput(f"{text}; have them update and come online, or type this again") from None
        if done["note"]:
            self._say(done["note"], "")

    def _person_named(self, who: str) -> str:
        """Return the person with this id or name, who may have gone. Raises UnusableInput."""
        members = self._call("group.members")
        people = [*members["people"], *members["away"]]
        ids = {person: person for person in (*self._names.copy(), *members["hidden"])}
        ids |= {key: one["person"] for one in people for key in (one["person"], *one["devices"])}
        found = {ids[key] for key in ids if len(who) >= LEAST_ID_CHARS and key.startswith(who)}
        if not found and re.fullmatch("[0-9a-f]{64}", who):
            return who
        found = found or {
            one for one, name in self._names.copy().items() if _folded(name) == _folded(who)
        } - {self._own_person}
        if len(found) != 1:
            why = "several fit" if found else "nobody else is known by this name or id"
            raise UnusableInput(f"{why}; give an id from /people")
        return found.pop()

    def _remove(self, who: str, *, device_only: bool) -> None:
        members = self._call("group.members")
        people = members["people"]
        # Key: an id that may be typed. Value: what is then removed.
        ids = {
            device: device if device_only else one["person"] for one in people for device in one["devices"]
        }
        if not device_only:
            ids |= {key: key for key in (*(one["person"] for one in people), *members["keepers"])}
        found = {ids[key] for key in ids if len(who) >= LEAST_ID_CHARS and key.startswith(who)}
        if not found and not device_only:
            # Nobody leaves by mistake through the name of their own other device.
            others = (one["person"] for one in people if one["person"] != self._own_person)
            found = {
                one for one in others if one in self._names and _folded(self._names[one]) == _folded(who)
            }
        if len(found) != 1:
            none = "no device has this id" if device_only else "nobody else is known by this name or id"
            raise UnusableInput(f"{'several fit' if found else none}; give an id from /people")
        whom = found.pop()
        asked, self._asked = self._asked, None
        try:
            done = self._call(
                "group.remove", endpoint_id=whom, device_only=device_only, discard=asked == whom
            )
        except RpcError as error:
            if error.kind != "last_copy":
                raise
            self._asked = whom
            losses = "; ".join(LOSSES[one] for one in error.details["reasons"])
            is_keeper = whom in members["keepers"]
            outcome, verb = ("the keeper stays", "remove it") if is_keeper else ("you have not left", "leave")
            raise UnusableInput(f"{outcome}: {losses}; type this again to {verb} anyway") from None
        if done["note"]:
            self._say(done["note"], "")


def _folded(name: str) -> str:
    return " ".join(tidy_name(name)[0].casefold().split())
