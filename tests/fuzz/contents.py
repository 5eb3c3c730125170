"""Fuzz targets for what members put into messages, values and files, and for what a backup says of itself."""

from __future__ import annotations

import json
from contextlib import suppress
from io import BytesIO
from typing import TYPE_CHECKING

import msgspec

from fuzz.script import Script, written
from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, BlobCorrupt, DecodeError
from kukuri_sidecar.node.storage import sealing
from kukuri_sidecar.rooms.backup import archive
from kukuri_sidecar.rooms.backup.amounts import Amount, Tally
from kukuri_sidecar.rooms.blobs.folders.folder import Record
from kukuri_sidecar.rooms.blobs.private_files import _pieces
from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.rooms.history import folding
from kukuri_sidecar.rooms.history.content import Content, term_of
from kukuri_sidecar.rooms.history.queries.index_keys import emoji_column
from kukuri_sidecar.rooms.history.queries.packed_mark import PackedMark
from kukuri_sidecar.rooms.history.queries.search import Search
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.wire import account, account_secret, private_files
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, encode_blob_ticket
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey, SecretStream
from kukuri_sidecar.wire.private_files import KEY_BYTES, PIECE_BYTES, Lock
from kukuri_sidecar.wire.read_mark import MAX_SESSIONS, ReadMark, decode_mark, encode_supplement, encode_whole
from kukuri_sidecar.wire.room_files import tickets_in
from samples.decoders import BLOB_HASH, ENDPOINT_ID

if TYPE_CHECKING:
    from fuzz.parsers import Target

NOW_MS = 1_700_000_000_000
_ACCESS, _KEY, _ID = TopicAccess(TopicId(bytes(32))), bytes(KEY_BYTES), bytes(range(32))
_FULL_MARK = ReadMark(1, {number.to_bytes(12): (1, NOW_MS - number) for number in range(MAX_SESSIONS)})
_MARK_BASE = encode_whole(ReadMark(5))[0]
_PAPER, _SECRET_TEXT = SecretKey(_KEY), account_secret.encode_secret(_ID)
_LABEL = account.encode_label(_PAPER, _ID, _ID, NOW_MS, "Ada's ばら")
_FULL_PIECE = bytes(PIECE_BYTES)


def _read_mark(*values: bytes) -> None:
    """Another device's mark joins a full one of ours, which must still be there after it was saved."""
    mark = _FULL_MARK.merged(decode_mark(*values, now_ms=NOW_MS)).trimmed(NOW_MS)
    assert _FULL_MARK.floor_ms <= mark.floor_ms < NOW_MS
    assert decode_mark(*encode_whole(mark), now_ms=NOW_MS) == mark
    packed = PackedMark(mark)
    assert not any(packed.is_unread(name, *read) for name, read in list(mark.sessions.items())[:8])


def _read_mark_supplement(data: bytes) -> None:
    _read_mark(_MARK_BASE, data)


def _message_edit(data: bytes) -> None:
    """A message, a line feed, and an edit of it or a reaction."""
    original, _, edit = map(Content, data.partition(b"\n"))
    if attachment := folding.attachment_of(edit):
        assert attachment.target is None or len(attachment.target) == 32
        assert 0 <= attachment.number <= folding.LAST_NUMBER
        if attachment.emoji:
            emoji_column(_ACCESS, attachment.emoji)
    merged = folding.merged((original, edit), (edit, original))  # as the edits of two devices
    assert merged.keys() == folding.changes_of(original).keys() | folding.changes_of(edit).keys()
    if (payload := folding.edited(original, folding.changes_of(edit))) is not None:
        changes = {name: edit.field(name) for name in folding.changes_of(edit)}
        assert Content(payload).value == original.value | changes
        for value in changes.values():
            term_of(value)


class _Thorough(Search):
    def may_match(self, payload: bytes) -> bool:
        return True


def _message_search(data: bytes) -> None:
    """What somebody types, a line feed, and a message. The short cut must not hide a hit."""
    typed, _, payload = data.partition(b"\n")
    text, content = typed.decode(errors="replace"), Content(payload)
    for fields in (None, ("text", "file.name")):
        assert Search(text, fields).matches(content) == _Thorough(text, fields).matches(content)


def _private_ticket(data: bytes) -> None:
    """The bytes as a message that names files, and as the ticket that a host takes out of it."""
    assert private_files.private_names_in(data) <= tickets_in(data).keys()
    for lock in private_files.locks_in(data).values():
        assert private_files.encode_private_ticket(lock, "").encode() in data
    text = data.decode(errors="replace")
    with suppress(DecodeError):
        lock, ticket = private_files.split_ticket(text)
        assert (private_files.encode_private_ticket(lock, ticket) if lock else ticket) == text
        decode_blob_ticket(ticket)


def _private_file(data: bytes) -> None:
    """The sender knows the key, so the script seals full, short and final pieces, or adds raw bytes."""
    script, stream = Script(data), SecretStream(_KEY)
    blob, plain = stream.header * (script.byte() > 0), b""
    while script and len(blob) < 3 * PIECE_BYTES:
        command, piece = script.byte(), script.piece()
        if command & 4:
            blob = blob[: len(blob) - (command >> 3)] + piece
        else:
            piece = _FULL_PIECE if command & 2 else piece
            blob, plain = blob + stream.push(piece, is_last=bool(command & 1)), plain + piece
    with suppress(BlobCorrupt):
        opened = b"".join(_pieces(_KEY, BytesIO(blob)))
        assert plain.startswith(opened)
        assert (len(opened), len(blob)) == (
            private_files.plain_size(len(blob)),
            private_files.encrypted_size(len(opened)),
        )


def _position(data: bytes) -> None:
    with suppress(DecodeError):
        position = Position.parse(data.decode(errors="replace"))
        assert Position.parse(str(position)) == position


def _backup_amounts(data: bytes) -> None:
    """The bytes as the manifest of an earlier backup, and as the record of a file or a folder in it."""
    with suppress(BackupDamaged, BackupTooNew):
        archive.unpacked(
            iter([b"".join(archive._blocks(archive.Member(archive.MANIFEST, len(data), [data])))])
        )
    tally = Tally()
    for folder, suffixes in (("", ("data", "json")), ("folders-1/", ("files/a", "folder"))):
        for suffix in suffixes:
            tally.add_stored(f"blobs/{folder}{_ID.hex()}.{suffix}", lambda: data)
    assert sum(one.files for one in tally.amounts().values()) <= 2


def _account_entry(data: bytes) -> None:
    with suppress(DecodeError):
        assert account.encode_name(*filter(None, account.decode_name(data))) == data
    with suppress(DecodeError):
        report = account.decode_report(data)
        assert account.decode_report(account.encode_report(report)) == report
    with suppress(DecodeError):
        ledger = account.decode_ledger(data)
        assert account.decode_ledger(account.encode_ledger(ledger)) == ledger
    with suppress(DecodeError):
        answer = account.decode_answer(data)
        assert account.decode_answer(account.encode_answer(answer)) == answer
    assert account.unseal(data, SecretKey(_KEY), b"") in (b"", _ID)


def _account_secret(data: bytes) -> None:
    with suppress(DecodeError):
        assert account_secret.decode_secret(data.decode(errors="replace")) == _ID


def _account_secret_in_text(data: bytes) -> None:
    """What stands before a secret, a zero byte, and what follows it."""
    before, _, after = data.decode(errors="replace").partition("\0")
    text = f"{before} {_SECRET_TEXT} {after}"
    assert account_secret.reveals_secret(text)
    assert account_secret.decode_secret(text) == _ID


def _sealed_file(data: bytes) -> None:
    """Foreign bytes never open, and damage within one block loses nothing."""
    name, text, size = "groups.json", b"[" + data, sealing.BLOCK_BYTES
    sealing.is_sound(data)
    assert sealing.unseal(_KEY, name, data) == data
    file = bytearray(sealing.seal(_KEY, name, text))
    at = len(sealing.MAGIC) + sum(data[:1]) % (len(file) // size) * size
    file[at : at + len(data[:size])] = data[:size]
    assert sealing.unseal(_KEY, name, bytes(file)) == text


def _account_label(data: bytes) -> None:
    """No change keeps the signature, and a host can be told of any saved label."""
    assert account.is_label(data, _PAPER.endpoint_id, _ID, _ID) == (data == _LABEL)
    msgspec.json.encode(account.decode_label(data))


CONTENTS: dict[str, Target] = {
    "account_label": _account_label,
    "sealed_file": _sealed_file,
    "account_secret_in_text": _account_secret_in_text,
    "account_entry": _account_entry,
    "account_secret": _account_secret,
    "read_mark": _read_mark,
    "read_mark_supplement": _read_mark_supplement,
    "message_edit": _message_edit,
    "message_search": _message_search,
    "private_ticket": _private_ticket,
    "private_file": _private_file,
    "cursor_position": _position,
    "backup_amounts": _backup_amounts,
}


def content_seeds() -> dict[str, list[bytes]]:
    """Return what our own encoders write, and JSON that only JavaScript would."""
    blob_ticket = encode_blob_ticket(EndpointAddr(ENDPOINT_ID, (), ()), BLOB_HASH)
    ticket = private_files.encode_private_ticket(Lock(_KEY, _ID), blob_ticket)
    post = {"text": "Crème ＢＲＵＬＥＥ ばら", "n": [1, 2.5, None], "file": {"name": "a.b", "ticket": ticket}}
    posts = [
        json.dumps(post, ensure_ascii=False).encode(),
        rb'{"text":"creme \ud83d","\udc00":1e999,"n":123456789012345678901234567890}',
        b'{"text":' + b"[" * 127 + b"]" * 127 + b"}",
        "plain crème".encode(),
    ]
    attachments = [
        folding.encode_edit(_ID, 1, {"text": "new", "n": None}),
        folding.encode_edit(_ID, 2, {"n": 1}, known={"text": "new"}),
        folding.encode_reaction(_ID, "🌹"),
        folding.encode_reaction(_ID, "\u2764\ufe0f"),
        rb'{"kind":"edit","targ\u0065t":"%b","edit_number":9007199254740991,"text":"\ud83d"}'
        % _ID.hex().encode(),
    ]
    summary = archive.Summary(
        None, ["groups.json"], {"00010203": 7}, [], [], _ID.hex(), {"": Amount(1, 2, 3, 4)}
    )
    held = Stored(
        5, 1, None, (_ID.hex(),), trashed=((_ID.hex(), False),), left_days=(1, 2), is_encrypted=True
    )
    return {
        "account_entry": [
            account.encode_name("link", _ID, _ID),
            account.encode_report(report := account.Report("in", _ID, True, account.Directions("a", (_ID,)))),
            account.encode_ledger(account.Ledger(rooms={_ID: report}, stored={_ID: {_ID}})),
            account.encode_name("label", _ID),
            account.encode_report(account.Report("left", known=_ID[:8], cleared=_ID[:16])),
            account.encode_ledger(account.Ledger(behind={_ID}, labels={_ID: _LABEL})),
            account.encode_answer(account.Answer(True, False, 300, _ID)),
            account.seal(_ID, _ID, SecretKey(_KEY).endpoint_id, b"", lambda bits: bits),
        ],
        "account_secret": [
            _SECRET_TEXT.encode(),
            f"Mine:\n> {_SECRET_TEXT.lower()}\n{_SECRET_TEXT}.".encode(),
        ],
        "account_secret_in_text": [
            b"My KUKURI-SECRET:\n>\0\nKeep it safe.",
            "<p>「\0」<br/>=\n&gt;".encode(),
        ],
        "sealed_file": [b"\x01", sealing.MAGIC + bytes(2 * sealing.BLOCK_BYTES)],
        "account_label": [_LABEL, _LABEL[:8] + _LABEL[-64:]],
        "read_mark": [
            encode_whole(ReadMark(floor_ms, {bytes([at]) * 12: (at, NOW_MS + at) for at in range(count)}))[0]
            for floor_ms, count in ((0, 0), (NOW_MS - 1, 1), (NOW_MS, 5))
        ],
        "read_mark_supplement": [
            encode_supplement(ReadMark(1, {_ID[:12]: (3, NOW_MS)}, dates), base)
            for dates, base in (({}, b""), ({_ID[:8]: 7, bytes(8): NOW_MS}, _MARK_BASE))
        ],
        "message_edit": [one + b"\n" + other for one in posts for other in attachments],
        "message_search": [
            typed + b"\n" + one
            for one in posts
            for typed in (b"creme", b'"creme brulee" a.b', ticket.encode())
        ],
        "private_ticket": [ticket.encode(), posts[0], f"{ticket} {blob_ticket}".encode()],
        "private_file": [written(1, 1, b"short"), written(1, 2, b"", 1, b""), written(1, 3, b"", 12, b"raw")],
        "cursor_position": [
            str(one).encode() for one in (Position(1, 2), Position(1, 2, 3, bytes(46), True, changed=4))
        ],
        "backup_amounts": [
            msgspec.json.encode(archive._Manifest(archive.FORMAT, summary)),
            msgspec.json.encode(held),
            msgspec.msgpack.encode(Record(_ID, b"a", bytes(8), held, ())),
        ],
    }
