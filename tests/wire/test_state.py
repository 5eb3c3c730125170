"""Writes of shared state: what the signature covers, and what the parser refuses."""

from random import Random

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.access import access_to
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.state import (
    MAX_ITEMS,
    MAX_KEYS_BYTES,
    MAX_VALUES_BYTES,
    MAX_WRITE_BYTES,
    encode_write,
    is_authentic,
    open_item,
    own_prefix,
    parse_write,
    seal_write,
)

KEYS = TopicKeys(bytes(range(32)))
PUBLIC, PRIVATE = access_to(TopicId(b"t" * 32), None), access_to(KEYS.topic_id, KEYS)
KEEPER = access_to(KEYS.topic_id, TopicKeys(KEYS.keeper_secret))
ADA, BEN = SecretKey(b"a" * 32), SecretKey(b"b" * 32)


def sealed(changes, access=PUBLIC, secret=ADA):
    return seal_write(access, secret, changes, 1_700_000_000_000, Random(0).getrandbits)


def test_the_layout_is_the_documented_one():
    content, body = sealed({b"a": b"milk", b"b": None}), b"\x01amilk"
    tags = [content_hash(b"t" * 32 + key)[:16] for key in (b"a", b"b")]
    heads = [b"\x01" + tags[0] + content_hash(body)[:16], b"\x00" + tags[1]]
    assert content == b"\x73" + content[1:116] + heads[0] + b"\x06" + body + heads[1]
    scope = content_hash(b"kukuri-sidecar/state/1/" + b"t" * 32 + b"".join(heads))
    write = parse_write(content)
    assert PUBLIC.admit(write.envelope, scope)
    assert not PUBLIC.admit(write.envelope), "it cannot pass for a message"
    assert write.position == (1_700_000_000_000).to_bytes(6) + content_hash(content[1:116]) + bytes(8)


@pytest.mark.parametrize("access", [PUBLIC, PRIVATE])
def test_no_byte_can_be_changed_and_no_item_left_out(access):
    content = sealed({b"a": b"milk", b"b": None}, access)
    forged = [content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :] for at in range(len(content))]
    for one in [*forged, *(content[:end] for end in range(len(content)))]:
        try:
            write = parse_write(one)
        except DecodeError:
            continue
        assert not is_authentic(access, write)


def test_a_keeper_verifies_a_write_with_a_value_cut_out_and_reads_nothing():
    content = sealed({b"first key": b"milk", b"second key": b"coffee"}, PRIVATE)
    whole = parse_write(content)
    write = parse_write(encode_write(whole.sealed, [whole.items[0]._replace(body=b""), whole.items[1]]))
    assert (write.position, is_authentic(KEEPER, write)) == (whole.position, True)
    assert [open_item(PRIVATE, write.envelope, item) for item in write.items] == [
        None,
        (b"second key", b"coffee"),
    ]
    assert open_item(KEEPER, write.envelope, write.items[1]) is None
    assert not any(text in content for text in (b"key", b"milk", PUBLIC.tag(b"first key")[:16]))


def test_who_lacks_the_key_cannot_write():
    assert not is_authentic(KEEPER, parse_write(sealed({b"a": b"b"}, access_to(KEYS.topic_id, None))))


def test_anothers_own_key_gets_another_slot_and_no_value():
    key = own_prefix(ADA.endpoint_id) + b"name"
    hers, his = (parse_write(sealed({key: b"x"}, PRIVATE, secret)) for secret in (ADA, BEN))
    assert hers.items[0].slot != his.items[0].slot
    assert open_item(PRIVATE, hers.envelope, hers.items[0]) == (key, b"x")
    assert open_item(PRIVATE, his.envelope, his.items[0]) is None


@pytest.mark.parametrize("key", [b"", b"\xff", b"a\nb", b"k" * 1025, b"~"])
def test_a_key_that_no_host_can_write_has_no_value(key):
    write = parse_write(sealed({key: b"x"}))
    assert open_item(PUBLIC, write.envelope, write.items[0]) is None


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_the_bounds_of_a_write(over):
    room = MAX_WRITE_BYTES - len(sealed({b"a": bytes(20_000)})) + 20_000
    for changes in ({b"%d" % at: None for at in range(MAX_ITEMS + over)}, {b"a": bytes(room + over)}):
        if over > 0:
            with pytest.raises(DecodeError):
                parse_write(sealed(changes))
        else:
            assert len(parse_write(sealed(changes)).items) == len(changes)


def test_the_most_that_a_host_can_write_fits():
    keys = (b"%*d" % (MAX_KEYS_BYTES // MAX_ITEMS, at) for at in range(MAX_ITEMS))
    assert len(sealed(dict.fromkeys(keys, bytes(MAX_VALUES_BYTES // MAX_ITEMS)), PRIVATE)) <= MAX_WRITE_BYTES


def test_a_key_twice_is_refused():
    write = parse_write(sealed({b"a": None}))
    with pytest.raises(DecodeError):
        parse_write(encode_write(write.sealed, [*write.items] * 2))
