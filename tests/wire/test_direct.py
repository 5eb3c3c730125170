"""The frames of direct messages, against the layout in docs/wire/direct.md."""

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import direct
from kukuri_sidecar.wire.gossip_messages import IHave, decode

SEVEN = "0000000000000007"
FRAMES = [
    (direct.DirectGreeting(7), f"010300 {SEVEN}"),
    (direct.DirectWelcome(7, 9), f"02 {SEVEN} 0000000000000009"),
    (direct.DirectMessage(7, "a" * 36, "b", b""), f"0100 {SEVEN} {'61' * 36} 62{'00' * 35}"),
    (direct.DirectReceipt(7, direct.DirectStatus.ID_REUSED, 4057), f"03 {SEVEN} 06 00000fd9"),
]


@pytest.mark.parametrize(("frame", "text"), FRAMES)
def test_layout(frame: direct.DirectFrame, text: str) -> None:
    body = bytes.fromhex(text)
    assert (direct.encode_direct(frame), direct.decode_direct(body)) == (body, frame)
    with pytest.raises(DecodeError):
        direct.decode_direct(body[:-1])


@pytest.mark.parametrize("ids", [("", ""), ("a b", ""), ("a\0b", ""), ("a", "é")])
def test_invalid_ids(ids: tuple[str, str]) -> None:
    with pytest.raises(DecodeError):
        direct.decode_direct(direct.encode_direct(direct.DirectMessage(1, *ids, b"")))


@pytest.mark.parametrize("text", ["", "04", f"03 {SEVEN} 07 00000000"])
def test_frames_of_newer_versions_are_ignored(text: str) -> None:
    assert direct.decode_direct(bytes.fromhex(text)) is None


def test_a_greeting_is_a_harmless_gossip_message() -> None:
    assert decode(direct.encode_direct(direct.DirectGreeting(7))) == IHave(())
