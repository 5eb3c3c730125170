"""Replay of ten thousand recorded frames, after various delays, against the production core."""

from __future__ import annotations

from random import Random

import pytest

from gossip_script import TOPIC, digest, message_id, of_type, peer_id
from kukuri_sidecar.node.topics.envelopes import Envelopes, Mode, OpenedEnvelope
from kukuri_sidecar.proto.gossip.events import Delivered, JoinTopic, Received
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.gossip_messages import Gossip, Neighbor, Priority, decode, encode
from kukuri_sidecar.wire.keys import SecretKey

FRAMES = 10_000
AUTHORS = 20
EVERY_S = 0.0025  # each author publishes twenty messages a second
START_MS = 1_790_000_000_000


class Listener:
    """A core as in the node, with the check of envelopes before delivery."""

    def __init__(self, mode: Mode) -> None:
        self.now = 0.0
        self.mode = mode
        self.envelopes = Envelopes(SecretKey(bytes(32)), Random(1), self.wall_ms)
        self.core = GossipCore(peer_id(0), Random(1), digest, accept=self._accept)
        self.core.handle(JoinTopic(TOPIC, (peer_id(1), peer_id(2))), self.now)
        for number in (1, 2):
            self.core.handle(Received(peer_id(number), TOPIC, Neighbor(Priority.HIGH, None)), self.now)

    def wall_ms(self) -> int:
        return START_MS + round(self.now * 1000)

    def _accept(self, topic_id: object, sender: object, content: bytes, now: float) -> bool:
        return isinstance(self.envelopes.open(TOPIC, self.mode, content, now), OpenedEnvelope)

    def hear(self, body: bytes, sender: int) -> int:
        """Process a frame's body; return how many messages the host gets."""
        effects = self.core.handle(Received(peer_id(sender), TOPIC, decode(body)), self.now)
        return len(of_type(effects, Delivered))

    def wait_until(self, at: float) -> None:
        while (due := self.core.deadline()) <= at:
            self.now = max(self.now, due)
            self.core.on_deadline(self.now)
        self.now = at


@pytest.mark.parametrize("mode", [Mode.RAW, Mode.SIGNED])
@pytest.mark.parametrize(("later_s", "is_remembered"), [(0, True), (60, True), (91, False), (3_600, False)])
@pytest.mark.long
def test_ten_thousand_frames_come_again(mode: Mode, later_s: float, is_remembered: bool) -> None:
    """Signed messages are never delivered twice; ids of others are remembered for 90 s, as in Rust nodes."""
    listener = Listener(mode)
    authors = [Envelopes(SecretKey(bytes([1 + n]) * 32), Random(n), listener.wall_ms) for n in range(AUTHORS)]
    frames = []
    for number in range(FRAMES):
        listener.wait_until(number * EVERY_S)
        content = b"%d" % number
        if mode is Mode.SIGNED:
            content = authors[number % AUTHORS].seal(TOPIC, content)
        frames.append(encode(Gossip(message_id(content), content, 1)))
        assert listener.hear(frames[-1], 1) == 1
    again = 0
    for number, frame in enumerate(frames):  # at the recorded intervals
        listener.wait_until(max(listener.now, later_s + number * EVERY_S))
        again += listener.hear(frame, 2)
    assert again == (0 if mode is Mode.SIGNED or is_remembered else FRAMES)
