"""A keeper: a node that keeps topics' history for members who are away (docs/reference/keeper.md)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

import anyio
import msgspec
from msgspec.structs import asdict, replace

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.servers.enrolled import NAMED_GROUPS, Enrolled, Terms
from kukuri_sidecar.assembly.servers.keeper_reasons import OF_SETTING, OTHER_IDENTITY, REASONS, UNSERVED_FILES
from kukuri_sidecar.assembly.servers.kept_rooms import with_sealed_files
from kukuri_sidecar.assembly.servers.limit_guard import HISTORY_FIELDS, LimitGuard, Option
from kukuri_sidecar.assembly.servers.refusals import Figures, Refusals
from kukuri_sidecar.common_types import Standing
from kukuri_sidecar.errors import DecodeError, InvalidConfig, LimitReached, SidecarError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.authors import Authors
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.invitation import (
    GroupInvitation,
    Invitation,
    decode_invitation,
    is_invitation,
)
from kukuri_sidecar.node.topics.inviting import accept
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.node.topics.topic import Part, Place, Topic
from kukuri_sidecar.node.topics.traces import Trace
from kukuri_sidecar.proto.history.limits import DEFAULT_LIMITS, MAX_BYTES, STATE_BYTES, HistoryLimits
from kukuri_sidecar.wire.group_keys import MESSAGE_BYTES
from kukuri_sidecar.wire.hashes import derive_topic_id
from kukuri_sidecar.wire.ids import TopicId

MEMBERS_INVITATION = (
    "this is a member's invitation, with which a keeper could read and write; make a keeper's one with "
    "`kukuri-sidecar chat --invitation-file FILE --invite keeper`, or `topic.invite` with role `keeper`"
)
# Key: the role of a group's invitation that a keeper refuses. Value: what people know it as.
_NOT_FOR_KEEPERS = {
    "member": "a member's invitation",
    "applicant": "an invitation to ask for membership",
    "device": "a link for a person's device",
    "person": "a person's exported key",
}
_ASK_AGAIN = "replace the line with a new keeper's invitation"
# Key: the keeper's standing in a group. Value: what the operator is told.
_STANDINGS: dict[Standing, str] = {
    "active": "served: a member has let this keeper into the group",
    "waiting": "not served yet: waiting for a member of the group to let this keeper in",
    "removed": f"not served: this keeper was removed from the group; {_ASK_AGAIN}",
    "expired": f"not served: the invitation has expired; {_ASK_AGAIN}",
    "used": f"not served: another keeper has used the invitation; {_ASK_AGAIN}",
    "withdrawn": f"not served: the invitation was withdrawn; {_ASK_AGAIN}",
    "in_doubt": "not served: a removal has put this keeper in doubt; ask an admin to confirm it",
    "full": "not served: the group has as many devices as allowed",
}

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class KeptTopic:
    """A topic to keep. ``label`` tells in an error where it was given, so that no secret is quoted."""

    label: str = field(compare=False)
    topic_id: TopicId
    source: Invitation | GroupInvitation | JoinRequest


class TopicSource(Protocol):
    """The topics that a keeper is given, and why some of what it is given is unusable."""

    topics: list[KeptTopic]
    problems: list[str]

    async def changed(self) -> None:
        """Wait until either has changed."""


class AuthorSource(Protocol):
    """The authors whom a keeper's operator refuses and favours."""

    def apply(self, authors: Authors) -> None:
        """Put the lists in force. Do so before a history is opened, which trims it."""

    async def follow(self, authors: Authors, say: Callable[[str], None]) -> None:
        """Apply each change, until cancelled."""

    def problems(self) -> dict[str, str]:
        """Return what the operator must mend, by reason."""

    def figures(self) -> Figures:
        """Return its metrics."""


def invited(label: str, pasted: str) -> KeptTopic:
    """Return the topic of an invitation. Raises InvalidConfig unless it is one for a keeper."""
    try:
        invitation = decode_invitation(pasted)
        request = accept(invitation, Config())
    except DecodeError as exc:
        raise InvalidConfig(f"{label}: {exc.reason}") from None
    if isinstance(invitation, GroupInvitation) and invitation.role != "keeper":
        raise InvalidConfig(
            f"{label}: this is {_NOT_FOR_KEEPERS[invitation.role]}, with which a keeper could read and "
            "write; make a keeper's invitation with `/invite keeper` in `kukuri-sidecar chat`, or "
            "`topic.invite` with role `keeper`"
        )
    if invitation.access == "private":
        raise InvalidConfig(f"{label}: {MEMBERS_INVITATION}")
    if (settings := request.invited) and settings.mode is not Mode.SIGNED:
        raise InvalidConfig(
            f"{label}: a topic in mode {settings.mode} cannot have history; its members must use mode signed"
        )
    return KeptTopic(label, request.topic_id, invitation)


def named(name: str) -> KeptTopic:
    """Return the public topic of this name. Raises InvalidConfig."""
    if is_invitation(name):
        return invited("--topic", name)
    try:
        topic_id = derive_topic_id(name, "blake3")
    except DecodeError as exc:
        raise InvalidConfig(f"--topic: {exc.reason}") from None
    # A name does not tell whether all members sign, so the keeper forwards the others' messages too.
    request = JoinRequest(topic_id, name, (), Mode.SIGNED, MESSAGE_BYTES, allow_unsigned=True)
    return KeptTopic("--topic", topic_id, request)


def check_overrides(overrides: Mapping[str, int]) -> None:
    """Raise InvalidConfig, which names the option, unless ``overrides`` are valid limits of a history."""
    for name, value in overrides.items():
        option = f"--{name.replace('_', '-')}"
        if overrides.get("forever") and name in ("hours", "max_messages"):
            raise InvalidConfig(f"{option}: a history with --forever is limited by --max-bytes alone")
        if name == "forever":
            continue
        try:
            stored_as = "forever_bytes" if overrides.get("forever") and value > 0 else name
            msgspec.convert(asdict(DEFAULT_LIMITS) | {stored_as: value}, HistoryLimits)
        except msgspec.ValidationError as exc:
            expected = str(exc).partition(" - at ")[0].replace("Expected `int`", "expected a number")
            is_large = stored_as == "max_bytes" and value > MAX_BYTES
            remedy = "; for more, add --forever" if is_large else ""
            raise InvalidConfig(f"{option}: {expected}{remedy}") from None


class _StandingWatch(Part):
    """Calls ``tell`` when a group's members, or our standing in it, have changed."""

    def __init__(self, topic: Topic, tell: Callable[[TopicId], None]) -> None:
        super().__init__(topic)
        self._tell = tell

    def access_changed(self) -> None:
        """Pass it on."""
        self._tell(self.topic.topic_id)


class Keeper:
    """Keeps a node in the topics that it was last given.

    They are not remembered, so the profile holds no secret of theirs and each start keeps what it is given.
    """

    def __init__(
        self,
        node: Node,
        overrides: Mapping[str, int],
        files_bytes: int | None = None,
        say: Callable[[str], None] | None = None,
    ) -> None:
        """``overrides`` are fields of ``history`` for all topics. Raises InvalidConfig.

        ``files_bytes`` is the quota for the files of all topics; without it none are kept.
        ``say`` tells a person, in place of the log, whether groups have let this keeper in, and warnings.
        """
        if any(topic.access == "private" for topic in node.topics.list(None)):
            raise InvalidConfig(
                "--data-dir: this profile holds a member's key; give the keeper its own folder"
            )
        self._node = node
        self._say = say
        self._enrolled: Enrolled | None = None
        self._overrides, self._files_bytes = overrides, files_bytes
        self._guard: LimitGuard | None = None
        self._joined: dict[TopicId, list[KeptTopic]] = {}
        self._labels: dict[TopicId, str] = {}  # A joined topic's line may have moved since.
        self._told: dict[TopicId, Standing] = {}
        self._refusals = Refusals(REASONS)
        node.peers.on_refusal.connect(lambda setting: self._refusals.add(OF_SETTING[setting]))
        node.disk.writer.serve_keeper()
        node.insight.serve_keeper()
        node.topics.parts[Place.WATCHING] = partial(_StandingWatch, tell=self._tell_standing)

    async def start(
        self, topics: Sequence[KeptTopic], terms: Terms, confirmed: Mapping[Option, int] | None = None
    ) -> list[str]:
        """Do the first ``keep``, and serve the enrolled groups. Raises StorageError or InvalidConfig.

        ``confirmed`` has the values of the ``--lower-*`` options.
        """
        node = self._node
        if profile := node.profile:
            given: dict[Option, int | None] = {
                "quota": terms.quota_bytes,
                "files": self._files_bytes,
                "expire": terms.expire_days,
                **{option: self._overrides.get(name) for option, name in HISTORY_FIELDS.items()},
            }
            self._guard = guard = LimitGuard(profile, given, confirmed or {})
            self._enrolled = Enrolled(node, profile, terms, self._refusals)
            await self._enrolled.load(guard.quota_of, guard.expire_days)
            node.room_files.keeper_bytes = await anyio.to_thread.run_sync(
                guard.files_bytes, self._enrolled_ids()
            )
        else:
            node.room_files.keeper_bytes = self._files_bytes
        problems = await self.keep(topics)
        if problems and not (self.topic_ids or terms.is_open or self.enrolled_count):
            raise InvalidConfig(problems[0])
        return problems + (await self._enrolled.resume() if self._enrolled else [])

    @property
    def warnings(self) -> list[str]:
        """What the operator is told of the options, once the keeper has started."""
        return [*self._held_back().values(), *(self._guard.warnings if self._guard else ())]

    def _held_back(self) -> dict[str, str]:
        return self._guard.problems(self._enrolled_ids(), self._joined) if self._guard else {}

    def figures(self) -> Figures:
        """Return the metrics for ``--status``."""
        node, config = self._node, self._node.context.config
        wanted = node.room_files.wanted_count
        return {
            "topics": len(node.history.open),
            "topics_limit": config.limits.topics,
            "devices": node.peers.connected,
            "devices_limit": config.max_peers,
            **({} if wanted is None else {"files_wanted": wanted}),
            **(self._enrolled.figures() if self._enrolled else {}),
            "refusals_total": self._refusals.counts,
        }

    def problems(self) -> dict[str, str]:
        """Return what the operator must mend, by reason."""
        node, profile = self._node, self._node.profile
        found = {one: REASONS[one] for one in (self._enrolled.shortages() if self._enrolled else ())}
        if self._enrolled and self._enrolled.foreign:
            found["identity"] = OTHER_IDENTITY
        found |= self._held_back()
        if any(one in self._joined for one in node.groups.outdated()):
            found["update"] = "a group has a change of a later version, and its removals are missed: update"
        if node.peers.connected >= node.context.config.max_peers:
            found["max-peers"] = "all places for devices are used; raise max_peers, or add a keeper"
        if profile and (trouble := profile.worst_trouble() or profile.last_trouble):
            found["storage"] = trouble.value
        elif node.room_files.wanted_count is None:
            found["storage"] = "the index of kept files cannot be used: free some space, or check the disk"
        return found

    @property
    def enrolled_count(self) -> int:
        """The number of enrolled groups, which ``topic_ids`` leaves out."""
        return len(self._enrolled.rows) + len(self._enrolled.unclaimed) if self._enrolled else 0

    @property
    def topic_ids(self) -> list[TopicId]:
        """The topics that are served, which a group is only while this keeper is in it."""
        return [one for one in self._joined if self._node.groups.standing(one) in (None, "active")]

    async def keep(self, topics: Sequence[KeptTopic], *, is_urgent: bool = False) -> list[str]:
        """Serve these topics and leave all others, which deletes nothing. Return why some are not served.

        Whether a group lets this keeper in is known only later, so that goes to the log.
        With ``is_urgent``, the members of new topics are dialled before the absent ones of older topics.
        """
        self._labels = {topic.topic_id: topic.label for topic in topics}
        wanted: dict[TopicId, list[KeptTopic]] = {}
        for topic in topics:
            wanted.setdefault(topic.topic_id, []).append(topic)
        for topic_id, joined in list(self._joined.items()):
            # A topic whose line was replaced is left too, as a joined one would keep its settings.
            if any(one not in wanted.get(topic_id, ()) for one in joined):
                del self._joined[topic_id]
                self._told.pop(topic_id, None)
                await self._node.topics.release(topic_id)
        problems, served_before, enrolled_before = [], {*self._joined}, self._enrolled_ids()
        for topic in topics:
            if topic in self._joined.get(topic.topic_id, ()):
                continue
            request = self._request(topic)
            try:
                if topic.topic_id in enrolled_before:
                    await self._check_hand_over(topic.topic_id)
                if self._enrolled:
                    await self._enrolled.hand_over(
                        topic.topic_id, is_group=isinstance(topic.source, GroupInvitation)
                    )
                is_named = all(isinstance(one.source, JoinRequest) for one in wanted[topic.topic_id])
                await self._node.topics.join(request, partial(_set_visitor, is_visitor=is_named))
            except LimitReached:
                most = self._node.context.config.limits.topics
                problems.append(f"{topic.label}: the limit of {most} topics is reached; see --max-topics")
            except SidecarError as exc:
                problems.append(f"{topic.label}: {exc.message}")
            else:
                self._joined.setdefault(topic.topic_id, []).append(topic)
                self._tell_standing(topic.topic_id)
                for hint in request.bootstrap if is_urgent else ():
                    self._node.peers.hurry(hint.endpoint_id)
        await self._warn_of_files([one for one in self._joined if one not in served_before], enrolled_before)
        if self.topic_ids or "waiting" not in self._told.values():
            return problems
        # Problems without a served topic would end a start, though a group may yet let this keeper in.
        for problem in problems:
            _log.warning("%s", problem)
        return []

    def _enrolled_ids(self) -> set[TopicId]:
        return {*self._enrolled.rows, *self._enrolled.unclaimed} if self._enrolled else set()

    async def _check_hand_over(self, group_id: TopicId) -> None:
        """An enrolled group's files move from its quota to ``--files``, which can be lower."""
        if self._guard and (files_bytes := self._node.room_files.keeper_bytes) is not None:
            await anyio.to_thread.run_sync(
                self._guard.check_hand_over, group_id, self._enrolled_ids(), files_bytes
            )

    async def _warn_of_files(self, added: list[TopicId], enrolled_before: set[TopicId]) -> None:
        """Name the new rooms whose files were served, which they no longer are without ``--files``."""
        if not (added and self._node.room_files.keeper_bytes is None and (profile := self._node.profile)):
            return
        stored = await anyio.to_thread.run_sync(with_sealed_files, profile.path, added)
        affected = enrolled_before.union(stored)
        if labels := [self._labels[one] for one in added if one in affected]:
            more = f" and {len(labels) - NAMED_GROUPS} more" if len(labels) > NAMED_GROUPS else ""
            text = f"{', '.join(labels[:NAMED_GROUPS])}{more}: {UNSERVED_FILES}"
            if self._say:
                self._say(f"warning: {text}")
            else:
                _log.warning("%s", text)

    def _tell_standing(self, topic_id: TopicId) -> None:
        standing, before = self._node.groups.standing(topic_id), self._told.get(topic_id)
        if standing is None or standing == before or topic_id not in self._labels:
            return
        self._told[topic_id] = standing
        if before is None and standing == "active":
            return
        if self._say:
            self._say(f"{self._labels[topic_id]}: {_STANDINGS[standing]}")
        else:
            level = logging.INFO if standing in ("active", "waiting") else logging.WARNING
            _log.log(level, "%s: %s", self._labels[topic_id], _STANDINGS[standing])

    def _request(self, topic: KeptTopic) -> JoinRequest:
        source, trace = topic.source, self._node.topics.traces.of(topic.topic_id)
        request = source if isinstance(source, JoinRequest) else accept(source, self._node.context.config)
        wished = (request.invited and request.invited.history) or DEFAULT_LIMITS
        overrides, stored = self._overrides, trace.history if trace else None
        state_bytes = request.invited and request.invited.state_bytes
        is_by_name = isinstance(source, JoinRequest)
        if is_by_name and topic.topic_id in self._joined:  # An invitation has told the members' settings.
            request, is_by_name = replace(request, max_message_bytes=None), False
        elif is_by_name:
            state_bytes = STATE_BYTES
            if not (overrides.keys() & {"hours", "max_messages"} or _has_chosen_history(trace)):
                wished = HistoryLimits.forever()
        if self._guard and stored:
            overrides = self._guard.history_of(topic.topic_id, stored, overrides)
        if not (state_bytes and "max_bytes" in overrides):
            state_bytes = 0 if is_by_name else None  # 0 asks for the default, or a higher former limit.
        elif self._guard and trace and trace.state_bytes:
            state_bytes = self._guard.state_bytes_of(topic.topic_id, trace.state_bytes, state_bytes)
        else:
            state_bytes = min(state_bytes, overrides["max_bytes"])
        # Whatever still goes down has been confirmed.
        return replace(
            request, history=_limits(wished, stored, overrides), state_bytes=state_bytes, discard=True
        )


def _set_visitor(topic: Topic, *, is_visitor: bool) -> None:
    """A name does not tell the members' settings. Those who ask for less than we keep must not be warned."""
    topic.note_visitor(is_visitor)


def _has_chosen_history(trace: Trace | None) -> bool:
    """Return whether a topic's limits stem from an option. Those of 0.10.0 by default came without state."""
    if trace is None or (stored := trace.history) is None:
        return False
    is_default = (stored.hours, stored.max_messages) == (DEFAULT_LIMITS.hours, DEFAULT_LIMITS.max_messages)
    return not is_default or trace.state_bytes is not None


def _limits(
    wished: HistoryLimits, stored: HistoryLimits | None, overrides: Mapping[str, int]
) -> dict[str, int]:
    """Return the ``history`` of a join. Only an override goes below ``stored``, as that deletes messages."""
    limits = {name: max(value, getattr(stored or wished, name)) for name, value in asdict(wished).items()}
    forever_bytes = limits.pop("forever_bytes", 0)
    if "hours" in overrides or "max_messages" in overrides or not (forever_bytes or overrides.get("forever")):
        return {**limits, **overrides}
    size = {"max_bytes": max(forever_bytes, (stored or wished).capacity_bytes)} if forever_bytes else {}
    return {"forever": True, **size, **overrides}
