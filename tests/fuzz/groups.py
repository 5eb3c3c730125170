"""Fuzz targets for groups. A mutated signature never verifies, so the targets sign what they are given."""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from hashlib import sha256
from math import inf
from random import Random

from msgspec.structs import replace

from fuzz.machines import TICKS_S, Machine
from fuzz.script import Script, written
from kits.group_kit import admitted, contents, founded, invited, level, signed
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.invitation import PREFIX, decode_invitation
from kukuri_sidecar.node.topics.inviting import accept
from kukuri_sidecar.proto.group import private
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.exchange import MAX_KNOCKS, Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.receipts import Receipts
from kukuri_sidecar.rooms.groups.log_file import NOTE, RECEIPT, SWEPT
from kukuri_sidecar.rooms.groups.log_saver import read_log
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.private_message import (
    EARLIER_PERSON,
    Heir,
    decode_boxed,
    encode_boxed,
    encode_handover,
)
from samples.vector_files import load


@cache
def _cast() -> list[Group]:
    """Return an owner, a member, a keeper and a newcomer; the log lacks nothing but the newcomer."""
    owner = founded()
    cast = [owner, admitted(owner), admitted(owner, "keeper"), invited(owner)]
    level(*cast[:3])
    return cast


def _copy(group: Group) -> Group:
    copy = Group(group.keys, group.device, Random(1), group.wall_ms)
    for content in contents(group):
        copy.log.add(content, is_trusted=True)
    return copy


def _signed_again(content: bytes, *, is_latest: bool, group: Group) -> bytes:
    """Return a record with its signer's signature, and if ``is_latest`` after the heads."""
    record = wire.decode_record(content)
    record = replace(record, parents=tuple(group.log.heads)[: wire.MAX_PARENTS]) if is_latest else record
    signer = group.log.grants.get(record.by)
    keys = (key for one in _cast() for key in (one.device, one.person_key) if key and signer)
    key = next((key for key in keys if key.endpoint_id == signer.key), _cast()[3].device)
    return wire.encode_record(record.signed(group.log.group_id, key))


class LogMachine:
    """Records go into the owner's log, and the owner does what follows from them."""

    def __init__(self) -> None:
        self.group = _copy(_cast()[0])
        self.access = GroupAccess(self.group)

    def __call__(self, data: bytes) -> None:
        group, size = self.group, len(self.group.log.entries)
        try:
            group.log.add(_signed_again(data[1:], is_latest=data[:1] != b"\0", group=group))
        except DecodeError:
            assert len(group.log.entries) == size
            return
        for grant in list(group.log.grants.values()):
            group.roster.exits_of(grant)
            group.roster.is_excess(grant)
        if isinstance(body := group.log.entries[-1].record.body, wire.Retract):
            self.access.retraction(body)
        group.requests()
        for doubt in group.in_doubt() if group.can_write else ():
            group.confirm(doubt.devices[0])
        group.do_chores()
        if group.can_write:
            assert group.epoch() in group.keyring.secrets


class ExchangeMachine:
    """Each of the cast gets frames from the others; the script says who, from whom, and how time passes."""

    def __init__(self) -> None:
        self.groups = [_copy(one) for one in _cast()]
        self.exchanges = [Exchange(one) for one in self.groups]
        self.now = 1.0

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        while script:
            command = script.byte()
            group, exchange = self.groups[command & 3], self.exchanges[command & 3]
            peer = self.groups[command >> 2 & 3].device.endpoint_id
            if command & 0x10 or peer not in exchange.sessions:
                exchange.start(peer)
            with suppress(DecodeError):
                frame = wire.decode_frame(wire.FRAME_PREFIX + script.piece())
                if isinstance(frame, wire.Records) and command & 0x20:
                    again = (_signed_again(one, is_latest=False, group=group) for one in frame.contents)
                    frame = wire.Records(tuple(again), frame.is_last)
                exchange.receive(peer, frame)
            self.now += TICKS_S[(command >> 6) * 2]
            exchange.advance(self.now)
            saved = len(group.log.entries)
            closed = [one for one in exchange.sessions if not exchange.is_open(one)]
            frames = list(exchange.poll(self.now, saved, lambda _: True))
            if any(map(exchange.is_open, closed)):  # Only the next poll asks such a peer for receipts.
                frames += exchange.poll(self.now, saved, lambda _: True)
            for _, frame in frames:
                assert wire.decode_frame(wire.encode_frame(frame)) == frame
            assert not exchange.is_blocked(saved)
            assert self.now < exchange.deadline() <= inf
            assert len(exchange.knocks) <= MAX_KNOCKS


def _record(data: bytes) -> None:
    with suppress(DecodeError):
        assert wire.encode_record(wire.decode_record(data)) == data


def _frame(data: bytes) -> None:
    with suppress(DecodeError):
        wire.decode_frame(wire.FRAME_PREFIX + data)


def _saved_entries(data: bytes) -> None:
    """The entries of a log file whose checksums fit: receipts, notes and marks of sweeps."""
    owner, script = _cast()[0], Script(data)
    entries = [script.piece() for _ in range(4)]
    receipts = Receipts(owner)
    # Saved records are trusted, and `group_log` covers them.
    for one in read_log(owner, None, [one for one in entries if one[:1] in (SWEPT, NOTE, RECEIPT)])[2]:
        receipts.note(one[:32], owner.log.past_of([one[32:]]))
    assert all(peer in owner.roster.active and receipts.is_heard(entry) for peer, entry in receipts.fresh)


def _private_message(data: bytes) -> None:
    """Any member can put these bytes under the outer layer. No change may yield another text."""
    owner, member, *_ = _cast()
    with suppress(DecodeError):
        layer = private.Layer(decode_boxed(data), owner.own.person.key, b"")
        assert encode_boxed(layer.boxed) == data
        opened = layer.read(layer.secret_for(member.device), private.own_persons(member))
        assert opened is None or opened.payload == b"psst"
        assert not layer.handed_over(member.device)


def _private_handover(data: bytes) -> None:
    """A device seals any text as a handover. Its heir finds whole entries, and nobody sees a message."""
    owner, member, *_ = _cast()
    inner = private.seal_for(owner, Heir(owner.device.endpoint_id), data, b"", Random(1).getrandbits)
    layer = private.Layer(decode_boxed(inner), owner.own.person.key, b"")
    secrets = layer.handed_over(owner.device)
    assert bool(secrets) == (len(data) >= 72)
    assert all(encode_handover({name: secret}) in data for name, secret in secrets.items())
    assert not layer.handed_over(member.device)
    assert layer.read(layer.secret_for(owner.device), private.own_persons(owner)) is None


def _invitation(data: bytes) -> None:
    """Read an invitation of either version; a mutated checksum never fits, so it is computed here."""
    with suppress(DecodeError):
        accept(decode_invitation(PREFIX + encode_base32(data + sha256(data).digest()[:4])), Config())


def group_seeds() -> dict[str, list[bytes]]:
    """Return records of every kind that fit the cast's log, and frames with them."""
    owner, member, keeper, newcomer = _cast()
    request, grant = newcomer.requests()[-1], member.own
    bodies = [
        wire.Admit(owner.judge(request)[0].id, request),
        wire.Confirm((owner.log.entries[3].id,)),
        wire.Confirm((owner.log.group_id, owner.log.entries[3].id)),
        wire.Share(owner.log.entries[-1].id, bytes(32), grant.key[: wire.PREFIX_BYTES] + bytes(48)),
        wire.Appoint(grant.person.id),
        wire.End((grant.id,), (wire.Marks(grant.id, 1, 2, bytes(8), 3, bytes(12)),), False),
        wire.End((keeper.own.id,), (), True),
        wire.Retract(grant.id, 1, 1, 1, bytes(32)),
    ]
    records = contents(owner) + [
        signed(owner, one, as_person=isinstance(one, wire.Appoint)) for one in bodies
    ]
    ids = newcomer.device.endpoint_id, owner.device.endpoint_id
    proofs = wire.record_proof(owner.log.entries[0].record.signature, *ids)
    frames = [
        wire.encode_frame(one).removeprefix(wire.FRAME_PREFIX)
        for one in (
            wire.Records((), True),
            wire.Hello(True, tuple(owner.log.heads), (owner.log.group_id,), (request,)),
            wire.Hello(True, (bytes(32),), (), (), proofs),
            wire.Knock(request),
            wire.Refusal("used", request.key),
            wire.Records(tuple(records[:3]), False),
            *(wire.Records((one,), True) for one in records[-len(bodies) :]),
        )
    ]
    ways = (0x21, 0x24, 0x2C, 0x2E, 0x29, 0x23)
    texts = [load("groups")["invitation"], *(one["text"] for one in load("private")["invitations"])]
    return {
        "invitation": [decode_base32(text.removeprefix(PREFIX))[:-4] for text in texts],
        "private_message": [private.seal_for(owner, grant.person.key, b"psst", b"", Random(1).getrandbits)],
        "private_handover": [
            encode_handover({bytes([at]) * 40: bytes(32) for at in range(3)}),
            encode_handover({grant.person.key + EARLIER_PERSON: owner.own.person.key}),
        ],
        "saved_receipts": [written(RECEIPT + grant.key + owner.log.entries[-1].id, SWEPT, NOTE)],
        "group_record": records,
        "group_frame": frames,
        "group_log": [b"\1" + one for one in records],
        "group_exchange": [written(way, frames[1], way, one) for way in ways for one in frames],
    }


GROUP_PARSERS: dict[str, Machine] = {
    "group_record": _record,
    "group_frame": _frame,
    "saved_receipts": _saved_entries,
    "invitation": _invitation,
    "private_message": _private_message,
    "private_handover": _private_handover,
}
GROUP_MACHINES = {"group_log": LogMachine, "group_exchange": ExchangeMachine}
