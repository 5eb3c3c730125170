"""Attacks of peers that are members of the topic and speak gossip."""

from __future__ import annotations

import time
from collections import deque

from blake3 import blake3

from adversary.floods import paced
from adversary.gang import RNG, Gang, Intruder, Target, shown
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.gossip_messages import (
    ForwardJoin,
    FrameReader,
    Gossip,
    Graft,
    IHave,
    Join,
    Neighbor,
    PeerWithData,
    Priority,
    ShuffleReply,
    decode,
)
from kukuri_sidecar.wire.ids import EndpointId, MessageId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.peer_data import encode_peer_data

CHAT_PER_S = 100
MAX_UNSENT_BYTES = 4 << 20  # a larger backlog would be the attacker's memory, not the victim's


def _members(target: Target, count: int, **options: bool) -> Gang:
    """Let ``count`` peers join the topic, as neighbors of the victim if it accepts them."""
    gang = Gang(Intruder(target.crowd(number), **options) for number in range(count))
    gang.enter(target)
    _ask(gang, target)
    gang.run(0.5)
    return gang


def _ask(gang: Gang, target: Target) -> None:
    for member in gang.members:
        if member.is_in:
            member.say(target.topic_id, Join(None), Neighbor(Priority.HIGH, None))


def _back(member: Intruder, target: Target, gang: Gang) -> bool:
    """Return whether the member is connected; if not, start another attempt."""
    if member.is_in:
        return True
    member.dial(target, 2.0)
    gang.run(1.0, lambda: not member.is_knocking)
    if member.is_in:
        member.say(target.topic_id, Join(None))
    return False


def deaf(target: Target, seconds: float) -> dict[str, float | str]:
    """A neighbor that never extends flow control credit, while the topic is busy."""
    return _sit(target, seconds, reads=False)


def silent(target: Target, seconds: float) -> dict[str, float | str]:
    """A neighbor that reads everything and sends nothing: the baseline for `deaf`, not an attack."""
    return _sit(target, seconds, reads=True)


def _sit(target: Target, seconds: float, *, reads: bool) -> dict[str, float | str]:
    gang = _members(target, 1, reads=reads)  # more would displace honest neighbors and lengthen paths
    for _ in paced(1, seconds):
        for member in gang.members:
            _back(member, target, gang)
        gang.run(0.9)
    return shown(sent_away=sum(member.ends for member in gang.members))


def lengths(target: Target, seconds: float) -> dict[str, float | str]:
    """Frames that declare up to 4 GiB, invalid headers, undecodable bodies."""
    gang = _members(target, 4)
    declared = (0xFFFF_FFFF, 1 << 30, 1 << 20, 4_097, 4_096, 0)
    sent = 0
    for number in paced(100, seconds):
        member = gang.members[number % len(gang.members)]
        if _back(member, target, gang):
            size = declared[number // 4 % len(declared)]
            member.say_raw(target.topic_id, size.to_bytes(4, "big") + RNG.randbytes(min(size, 1_000)))
            sent += 1
            gang.run(0)
    return shown(frames=sent, sent_away=sum(member.ends for member in gang.members))


def announcements(target: Target, seconds: float) -> dict[str, float | str]:
    """IHave for a million messages a minute that do not exist."""
    gang = _members(target, 4)
    ids = 0
    for number in paced(170, seconds):
        member = gang.members[number % len(gang.members)]
        if member.is_in or _back(member, target, gang):
            member.say(target.topic_id, IHave(tuple((MessageId(RNG.randbytes(32)), 1) for _ in range(100))))
            ids += 100
            gang.run(0)
    return shown(ids_per_s=round(ids / seconds), sent_away=sum(member.ends for member in gang.members))


def shouts(target: Target, seconds: float) -> dict[str, float | str]:
    """One neighbor sends up to 20,000 messages a second."""
    gang = _members(target, 1)
    (member,) = gang.members
    said = 0
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if not _back(member, target, gang):
            continue
        if member.backlog < MAX_UNSENT_BYTES:
            member.say(target.topic_id, *_chatter(40))
            said += 40
        gang.run(0.002)
    return shown(said_per_s=round(said / seconds), sent_away=member.ends)


def talks(target: Target, seconds: float) -> dict[str, float | str]:
    """The baseline of ``shouts``: one neighbor uses all of a limit of ``CHAT_PER_S``, with its burst."""
    gang = _members(target, 1)
    (member,) = gang.members
    member.say(target.topic_id, *_chatter(2 * CHAT_PER_S))
    for _ in paced(CHAT_PER_S, seconds):
        member.say(target.topic_id, *_chatter(1))
        gang.run(0.0)
    return {}


def _chatter(count: int) -> list[Gossip]:
    contents = [RNG.randbytes(100) for _ in range(count)]
    return [Gossip(MessageId(blake3(content).digest()), content, 0) for content in contents]


def greed(target: Target, seconds: float) -> dict[str, float | str]:
    """Request every message again and again: a request costs 40 bytes, its answer more."""
    known: deque[MessageId] = deque(maxlen=200)
    reader = FrameReader(4_096)

    def hears(_: int, data: bytes) -> None:
        try:
            for body in reader.feed(data):
                message = decode(body)
                if isinstance(message, Gossip):
                    known.append(message.id)
                elif isinstance(message, IHave):
                    known.extend(id_ for id_, _ in message.items)
        except DecodeError:
            return

    gang = _members(target, 1)
    (member,) = gang.members
    member.hears = hears
    asked = 0
    for number in paced(2_000, seconds):
        if known and (member.is_in or _back(member, target, gang)) and member.backlog < MAX_UNSENT_BYTES:
            member.say(target.topic_id, Graft(known[number % len(known)], 1))
            asked += 1
        if number % 16 == 0:
            gang.run(0)
    return shown(asked_per_s=round(asked / seconds), answered_kib=member.data_in >> 10)


def repeats(target: Target, seconds: float) -> dict[str, float | str]:
    """Repeat every message of the topic from another peer, a thousand times a second."""
    heard: deque[Gossip] = deque(maxlen=1_000)
    gang = _members(target, 2)
    for member in gang.members:
        reader = FrameReader(4_096)

        def hears(_: int, data: bytes, reader: FrameReader = reader) -> None:
            try:
                heard.extend(m for m in map(decode, reader.feed(data)) if isinstance(m, Gossip))
            except DecodeError:
                return

        member.hears = hears
    said = 0
    for number in paced(1_000, seconds):
        member = gang.members[number % len(gang.members)]
        if heard and (member.is_in or _back(member, target, gang)):
            member.say(target.topic_id, heard[number % len(heard)])
            said += 1
        if number % 16 == 0:
            gang.run(0)
    return shown(said_per_s=round(said / seconds), heard=len(heard))


def slander(target: Target, seconds: float) -> dict[str, float | str]:
    """Announce members that do not exist at eight ports of an uninvolved host."""
    gang = _members(target, 4)
    named = 0

    def victim_of_slander() -> PeerWithData:
        ports = (SocketAddr(target.bystander, 1_000 + RNG.randrange(60_000)) for _ in range(8))
        return PeerWithData(_new_id(), encode_peer_data(None, ports))

    for number in paced(40, seconds):
        member = gang.members[number % len(gang.members)]
        if member.is_in or _back(member, target, gang):
            member.say(
                target.topic_id,
                ForwardJoin(victim_of_slander(), 0),
                ShuffleReply(tuple(victim_of_slander() for _ in range(8))),
            )
            named += 9
            gang.run(0)
    return shown(named=named)


def _new_id() -> EndpointId:
    return SecretKey(RNG.randbytes(32)).endpoint_id
