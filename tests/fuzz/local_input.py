"""Fuzz targets for what users paste or type, and for the saved lists of groups and friends."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from kits.group_kit import NOW_MS, founded
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.rendezvous.resting import quiet_time
from kukuri_sidecar.node.storage.state_files import _UNREADABLE, _decode, without_bom
from kukuri_sidecar.node.topics import invitation
from kukuri_sidecar.rooms.persistence.memory import RememberedHint, _HintsFile, _PrivateTopicsFile
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.local_service import LOOPBACK, read_place
from kukuri_sidecar.wire.account_secret import encode_secret
from samples.decoders import ENDPOINT_ID
from samples.vector_files import load

if TYPE_CHECKING:
    from fuzz.parsers import Target

_GROUP = founded()


def _pasted_invitation(data: bytes) -> None:
    """A text that lets somebody in must never pass for a topic's name."""
    text = data.decode(errors="surrogateescape")
    is_refused_as_name = invitation.is_invitation(text)
    for decode in (invitation.decode_invitation, invitation.decode_account_link):
        with suppress(DecodeError):
            decode(text)
            assert is_refused_as_name


def _exposed_place(data: bytes) -> None:
    with suppress(UnusableInput):
        host, port = read_place(data.decode(errors="replace"))
        assert host in (None, *LOOPBACK)
        assert 0 < port < 1 << 16


def _loaded(data: bytes, type_):
    """Return what the node keeps of a file, which must be whole once it is saved again."""
    try:
        file = _decode(without_bom(data), type_)[0]
    except _UNREADABLE:
        return type_(1, [])
    assert _decode(msgspec.json.encode(file), type_) == (file, {}, None)
    return file


def _saved_groups(data: bytes) -> None:
    file = _loaded(data, _PrivateTopicsFile)
    for topic in (*file.topics, *file.homes):
        assert topic.keys.topic_id.hex() == topic.topic_id
        assert quiet_time(_GROUP, topic.lineup or None)[0].since_ms <= NOW_MS


def _saved_friends(data: bytes) -> None:
    for hint in _loaded(data, _HintsFile).hints:
        assert len(hint.id) == 32


LOCAL_INPUT: dict[str, Target] = {
    "pasted_invitation": _pasted_invitation,
    "exposed_place": _exposed_place,
    "saved_groups": _saved_groups,
    "saved_friends": _saved_friends,
}


def local_seeds() -> dict[str, list[bytes]]:
    """Return texts as mail and servers write them, and files with their optional fields."""
    text = load("groups")["invitation"]
    pasted = (
        f"Come in: {text}\nAda wrote:\n> {text[:60]}=\n&gt; {text[60:]}<br/>",
        text.replace(invitation.PREFIX, invitation.ACCOUNT_PREFIX),
        encode_secret(bytes(range(32))),
    )
    groups = json.loads((Path(__file__).parents[1] / "compat/stored/group-1/groups.json").read_text())
    group = groups["topics"][0] | {"lineup": msgspec.to_builtins(quiet_time(_GROUP, None)[0])}
    group["enrolling"] = 3
    group["group"]["bound_hex"] = "ab" * 96
    hint = RememberedHint(ENDPOINT_ID.hex(), ["a.example:1"], ["https://r.example/"], [], True, NOW_MS)
    return {
        "pasted_invitation": [one.encode() for one in pasted],
        "exposed_place": [b"3000", b"localhost:80", b"http://[::1]:3000/a?b", b"https://a@0.0.0.0"],
        "saved_groups": [
            msgspec.json.encode(groups | lists)
            for lists in ({"topics": [group]}, {"topics": [], "homes": [group | {"account": "gA=="}]})
        ],
        "saved_friends": [msgspec.json.encode(_HintsFile(1, [hint]))],
    }
