"""The notes of requests, against the layout in docs/wire/requests.md."""

import hmac

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.requests import MemberNote, NoteKind, decode_note, encode_note, member_tag

NOTE = MemberNote(NoteKind.REQUEST, b"t" * 16, b"i" * 16, 4096, 1000, "値", b"")
BODY = b"\x01" + b"t" * 16 + b"i" * 16 + bytes.fromhex("00001000 000003e8 0003 e580a4")


def test_the_layout() -> None:
    assert encode_note(NOTE._replace(payload=b"xy")) == BODY + b"xy"
    assert decode_note(BODY + b"xy") == NOTE._replace(payload=b"xy")
    assert decode_note(b"\x0b" + BODY[1:]) is None
    for size in range(len(BODY)):
        with pytest.raises(DecodeError):
            decode_note(BODY[:size])


def test_only_a_request_has_a_name_and_of_64_characters_at_most() -> None:
    for count in (1, 63, 64):
        assert decode_note(encode_note(NOTE._replace(name="値" * count))).name == "値" * count
    wrong = [NOTE._replace(name="a" * 65), NOTE._replace(name=""), NOTE._replace(kind=NoteKind.MESSAGE)]
    for body in (*map(encode_note, wrong), BODY[:-1] + b"\xff"):
        with pytest.raises(DecodeError):
            decode_note(body)


def test_the_tags() -> None:
    keys, ada, ben = TopicKeys(b"k" * 32), b"a" * 32, b"b" * 32
    private = hmac.digest(b"k" * 32, b"kukuri-sidecar/private/1/member" + ada + ben, "sha256")
    public = hmac.digest(keys.topic_id, b"kukuri-sidecar/requests/1/member" + ada + ben, "sha256")
    assert member_tag(keys.topic_id, keys, ada, ben) == private[:16]
    assert member_tag(keys.topic_id, None, ada, ben) == public[:16]
