"""The gate of a group: the access key opens only the exchange of logs, and the log opens the rest."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from weakref import WeakKeyDictionary

from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.links import Links
from kukuri_sidecar.node.topics.gate import Gate
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import FRAME_PREFIX
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.private_topic import PROOF_PREFIX, is_answer

# The peer may let us in before we let it in. Until it is our neighbour it has only small things to say.
MAX_EARLY_FRAMES, MAX_EARLY_BYTES = 64, 4_096


class GroupGate(Gate):
    """Calls ``heard`` with the frames about the log, and with none after a proof. It updates ``proven``."""

    def __init__(
        self, keys: GroupKeys, own_id: EndpointId, links: Links, heard: Callable[[Link, list[bytes]], None]
    ) -> None:
        super().__init__(keys, {}, own_id, links)
        # These have proved the access key, in this order.
        self.keyed: WeakKeyDictionary[Link, None] = WeakKeyDictionary()
        self._early: WeakKeyDictionary[Link, list[bytes]] = WeakKeyDictionary()
        self._heard = heard

    def admit(self, link: Link, bodies: Sequence[bytes]) -> list[bytes]:
        """Return the topic's frames once the link is proven; keep the first ones until then."""
        early, about_log, others = self._early.pop(link, []), list[bytes](), list[bytes]()
        has_proved = False
        for body in bodies:
            if body.startswith(PROOF_PREFIX):
                if self._keys.is_proof(body, link.connection.binding, link.peer):
                    self.keyed[link] = None
                    has_proved = True
                    if not is_answer(body):
                        self.prove(link, is_answer=True)
            elif link in self.keyed:
                (about_log if body.startswith(FRAME_PREFIX) else others).append(body)
        # What a leaving member says before its end is still to be read.
        was_proven = link in self.proven
        if has_proved or about_log:
            self._heard(link, about_log)
        if was_proven or link in self.proven:
            return early + others
        if early := [body for body in early + others if len(body) <= MAX_EARLY_BYTES][-MAX_EARLY_FRAMES:]:
            self._early[link] = early
        return []
