"""The Rust node that the signed benchmark compares with does a sidecar's work: it signs and verifies."""

import time

import pytest

from kukuri_sidecar.wire.envelope import parse_envelope, seal, verify_envelope
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from peers.peer import rust_peer

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

TOPIC = "5b" * 32
TOPIC_ID = TopicId(bytes.fromhex(TOPIC))


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def test_it_signs_our_envelope_and_refuses_a_changed_one() -> None:
    async with rust_peer(signed=True) as signing, rust_peer() as plain:
        await signing.join(TOPIC)
        await plain.join(TOPIC, [signing.address])
        for peer in (signing, plain):
            await peer.wait("neighbor_up")

        for seq in (1, 2):
            await signing.publish(TOPIC, b"from Rust")
            envelope = parse_envelope(await plain.received(TOPIC))
            assert verify_envelope(envelope, TOPIC_ID)
            assert envelope.author.hex() == signing.endpoint_id
            assert (envelope.seq, envelope.payload) == (seq, b"from Rust")
            assert envelope.ts_ms == pytest.approx(time.time() * 1000, abs=600_000)

        ours = seal(SecretKey(bytes(range(32))), TOPIC_ID, b"genuine", ts_ms=1, session=1, seq=1)
        for content in (ours.replace(b"genuine", b"changed"), b"unsigned"):
            await plain.publish(TOPIC, content)
            await signing.wait("invalid")
        await plain.publish(TOPIC, ours)
        assert await signing.received(TOPIC) == b"genuine"
