"""The messages about delivery, with the bytes of docs/wire/delivery.md."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import delivery as wire
from kukuri_sidecar.wire.gossip_messages import MIN_MAX_MESSAGE_BYTES, IHave, decode, frame, max_content_bytes

KEY, NAME, NONCE = b"k" * 36, b"m" * 32, b"n" * 16
REPORT = wire.Report(KEY, True, 1, 300, 299, 5)
EXAMPLES = [
    (wire.Hello(True, False, 4096, 2), "00 01 00 00001000 0000000000000002"),
    (wire.Status((REPORT,)), f"01 {KEY.hex()} 01 00000001 0000012c 0000012b 00000005"),
    (wire.Request(KEY, ((2, 3), (7, 7))), f"02 {KEY.hex()} 00000002 00000003 00000007 00000007"),
    (wire.Page((b"ab", b"c")), "03 02 6162 01 63"),
    (wire.Answered(KEY, 2, 9), f"04 {KEY.hex()} 00000002 00000009"),
    (wire.Confirm((NAME,)), f"05 {NAME.hex()}"),
    (wire.Verdicts(((NAME, None), (NAME, wire.Flaw.UNSIGNED))), f"06 {NAME.hex()} 00 {NAME.hex()} 01"),
    (wire.ClockQuery(KEY, NONCE), f"07 {KEY.hex()} {NONCE.hex()}"),
    (wire.ClockProof(KEY, NONCE, 1, bytes(64)), f"08 {KEY.hex()} {NONCE.hex()} 0000000000000001 {'00' * 64}"),
    (wire.Present(((28, bytes(115)),)), f"09 75 001c {'00' * 115}"),
    (wire.Greeting(True), "0a 01 00"),
]


@pytest.mark.parametrize(("message", "text"), EXAMPLES, ids=lambda value: type(value).__name__)
def test_each_message_has_its_bytes_and_is_an_empty_ihave_to_others(message, text: str) -> None:
    (body,) = wire.encode_delivery(message, MIN_MAX_MESSAGE_BYTES)
    assert body == bytes.fromhex("010300 e15344" + text)
    assert (wire.decode_delivery(body), type(wire.decode_delivery(body))) == (message, type(message))
    assert isinstance(decode(body), IHave)
    assert not decode(body).items


@given(st.sampled_from([512, 4096, 1 << 20]), st.lists(st.floats(0, 1), max_size=200))
def test_whatever_gossip_can_carry_fits_into_pages(limit: int, shares: list[float]) -> None:
    contents = tuple(bytes(round(share * max_content_bytes(limit))) for share in shares[: (8 << 20) // limit])
    bodies = list(wire.encode_delivery(wire.Page(contents), limit))
    assert all(frame(body, limit) for body in bodies)
    assert tuple(one for body in bodies for one in wire.decode_delivery(body).contents) == contents


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.parametrize(
    ("kind", "item", "most"),
    [
        (b"\x01", bytes(53), wire.MAX_ITEMS),
        (b"\x02" + KEY, bytes(8), wire.MAX_RANGES),
        (b"\x03", b"\x00", wire.MAX_ITEMS),
        (b"\x05", NAME, wire.MAX_ITEMS),
        (b"\x06", NAME + b"\x00", wire.MAX_ITEMS),
    ],
    ids=["reports", "ranges", "envelopes", "ids", "verdicts"],
)
def test_lists_are_bounded(kind: bytes, item: bytes, most: int, beyond: int) -> None:
    body = wire.PREFIX + kind + item * (most + beyond)
    if beyond > 0:
        with pytest.raises(DecodeError):
            wire.decode_delivery(body)
    else:
        assert len(wire.decode_delivery(body)[-1]) == most + beyond


@pytest.mark.parametrize("ranges", [(), ((5, 4),), ((1, wire.MAX_NUMBERS + 1),), ((1, 100), (201, 229))])
def test_a_request_names_a_bounded_count_of_numbers(ranges: tuple) -> None:
    (body,) = wire.encode_delivery(wire.Request(KEY, ranges), 4096)
    with pytest.raises(DecodeError):
        wire.decode_delivery(body)


def test_later_versions_may_add_kinds_and_reasons() -> None:
    assert wire.decode_delivery(wire.PREFIX + b"\x63") is None
    assert wire.decode_delivery(wire.PREFIX + b"\x06" + NAME + b"\x63").verdicts[0][1] is not None


@given(st.integers(0, 11), st.binary(max_size=200))
def test_any_bytes_are_decoded_or_refused(kind: int, data: bytes) -> None:
    try:
        message = wire.decode_delivery(wire.PREFIX + bytes([kind]) + data)
    except DecodeError:
        return
    assert (message is None) == (kind == 11)
