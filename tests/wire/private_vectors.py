"""`python -m wire.private_vectors` prints tests/vectors/private.json."""

import json
from random import Random

from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.invitation import Invitation, encode_invitation, member_of
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, FLAG_SEALED, seal
from kukuri_sidecar.wire.hashes import derive_topic_id
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys, key_of_password
from kukuri_sidecar.wire.ticket import encode_ticket
from kukuri_sidecar.wire.topic_tags import encode_tags

NAME, PASSWORD = "staff", "gr\u00fcn \u304c"


def vectors():
    rng, named = Random(1), derive_topic_id(NAME, "blake3")
    keys, other = TopicKeys(key_of_password(PASSWORD, named)), TopicKeys(bytes(32))
    author, receiver, binding = SecretKey(b"a" * 32), SecretKey(b"b" * 32).endpoint_id, rng.randbytes(32)
    sender = author.endpoint_id
    ticket = encode_ticket(EndpointAddr(sender, (SocketAddr("192.0.2.7", 4433),), ()))

    def message(text, *, by=keys, signed_for=keys, flags=FLAG_SEALED | FLAG_LOGGED):
        payload = by.seal(sender, text.encode(), rng.randbytes(24))
        return seal(
            author, signed_for.topic_id, payload, ts_ms=1_798_000_000_000, session=7, seq=1, flags=flags
        ).hex()

    def invitation(access, topic, name):
        settings = (Mode.SIGNED, 4096, (24, 1000, 4 << 20), False, 0, None, None, [member_of(ticket)])
        text = encode_invitation(Invitation(1, access, bytes(topic), name, *settings))
        return {"text": text, "access": access, "topic": topic.hex(), "name": name, "members": [ticket]}

    return {
        "password": {"text": PASSWORD, "name": NAME, "named": named.hex()},
        "key": keys.secret.hex(),
        "topic_id": keys.topic_id.hex(),
        "access_key": keys.keeper_secret[32:].hex(),
        "rendezvous_secret": keys.rendezvous_secret.hex(),
        "sender": sender.hex(),
        "receiver": receiver.hex(),
        "messages": [
            {"envelope": message(text), "text": text} for text in ("", "hello", "\u3053\u3093" * 40)
        ],
        "invalid_messages": {
            "without the flag": message("x", flags=0),
            "certificate of another key": message("x", by=other),
            "signed for another topic": message("x", signed_for=other),
        },
        "binding": binding.hex(),
        "proofs": [keys.proof(binding, sender, is_answer=kind).hex() for kind in (False, True)],
        "tags": encode_tags([(keys.topic_id, keys.rendezvous_secret)], sender, receiver, rng.randbytes).hex(),
        "invitations": [
            invitation("public", named, NAME),
            invitation("private", keys.secret, NAME),
            invitation("keeper", keys.keeper_secret, None),
        ],
    }


if __name__ == "__main__":
    print(json.dumps(vectors(), indent=1))
