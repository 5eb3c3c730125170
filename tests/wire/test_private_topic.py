"""The formats of private topics stay those of the vectors, which a decoder in Node reads as well."""

import hashlib
import hmac
import json
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.invitation import PREFIX, decode_invitation
from kukuri_sidecar.node.topics.inviting import accept
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.private_topic import TopicKeys
from wire.private_vectors import vectors

VECTORS = json.loads((Path(__file__).parents[1] / "vectors" / "private.json").read_text())


def test_the_program_writes_the_vectors():
    assert vectors() == VECTORS


def test_openssl_derives_the_same_key_from_the_password():
    password = VECTORS["password"]
    salt = hashlib.sha256(b"kukuri-sidecar/private/1/salt" + bytes.fromhex(password["named"])).digest()[:16]
    argon = Argon2id(salt=salt, length=32, iterations=6, lanes=1, memory_cost=32_768)
    assert argon.derive(password["text"].encode()).hex() == VECTORS["key"]


def test_the_keys_of_the_state_follow_from_the_topics_key_which_a_keeper_lacks():
    keys = TopicKeys(key := bytes.fromhex(VECTORS["key"]))
    wanted = [hmac.digest(key, b"kukuri-sidecar/private/1/" + use, "sha256") for use in (b"state", b"tags")]
    assert [keys._state, keys._tags] == wanted


def changed(text, index, value):
    items = msgspec.msgpack.decode(decode_base32(text.removeprefix(PREFIX))[:-4])
    items += [0] * (index - len(items))
    items[index : index + 1] = [value]
    body = msgspec.msgpack.encode(items)
    return PREFIX + encode_base32(body + hashlib.sha256(body).digest()[:4])


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-1, 1 << 40) | st.text(max_size=8) | st.binary(max_size=70),
    lambda inner: st.lists(inner, max_size=4),
    max_leaves=5,
)


@given(st.sampled_from(VECTORS["invitations"]), st.integers(0, 14), VALUES)
def test_any_item_of_an_invitation_is_read_or_refused(vector, index, value):
    try:
        request = accept(decode_invitation(changed(vector["text"], index, value)), Config())
    except DecodeError:
        assert index < 14, "later versions may append items"
    else:
        assert (request.keys is None) == (vector["access"] == "public")


@pytest.mark.parametrize(("name", "shown"), [("staff", "staff"), ("your bank", None)])
def test_a_public_topic_cannot_pose_under_another_name(name, shown):
    assert decode_invitation(changed(VECTORS["invitations"][0]["text"], 3, name)).true_name == shown
