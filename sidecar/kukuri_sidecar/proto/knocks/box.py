"""Our own box: which of its knocks count, and how soon to look again.

Invariants:

1. A knock counts if it is signed for us, dated within ``VALID_MS``, and later than its sender's last one.
2. Only ``accept`` and ``hurry`` shorten the pause between polls.
3. Knocks that are not accepted never displace what we know of accepted ones, so they allow no replay.

The latest knock of a sender is in one of three states:

    held      to accepted  at ``accept``, when its sender qualifies
    accepted  to held      at ``moved``, as our answer names old addresses
    accepted  to done      at ``met``
    held      to done      once it is older than ``VALID_MS``
"""

from __future__ import annotations

from contextlib import suppress
from math import inf

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.knock import Knock, decode_box, open_knock
from kukuri_sidecar.wire.mutable_item import MAX_SEQ, MutableItem

# All of these are ours.
VALID_MS = 4 * 3_600_000  # The DHT keeps a box for two hours, and two clocks may differ by as much.
MAX_SENDERS = 64  # in each state
EAGER_PAUSE_S, CALM_PAUSE_S, RESTING_PAUSE_S = 8.0, 40.0, 240.0
EAGER_FOR_S = 260.0
SPOILED_FOR_S = 600.0  # This outlasts two polls, as not every node has the box.


class Box:
    """Begins eager, as after a start."""

    def __init__(self, secret: SecretKey, now: float) -> None:
        self._secret = secret
        self._held: BoundedMap[EndpointId, Knock] = BoundedMap(MAX_SENDERS)
        self._accepted: BoundedMap[EndpointId, Knock] = BoundedMap(MAX_SENDERS)
        self._done_ms: BoundedMap[EndpointId, int] = BoundedMap(MAX_SENDERS)
        self._seq: int | None = None
        self._eager_until, self._spoiled_until = now + EAGER_FOR_S, -inf

    def read(self, item: MutableItem, now: float, wall_ms: int) -> list[Knock]:
        """Hold the knocks that count, and return them, the earliest first."""
        knocks = self._opened(item)
        is_sound = knocks is not None and item.seq < MAX_SEQ and (not knocks or knocks[0] is not None)
        self._spoiled_until = -inf if is_sound else now + SPOILED_FOR_S
        # After a box with a number from the future has expired, the next one has a lower number.
        self._seq = item.seq if is_sound and item.seq <= wall_ms else None
        fresh = []
        for knock in filter(None, reversed(knocks or ())):
            if _is_valid(knock, wall_ms) and self._is_news(knock):
                self._accepted.pop(knock.sender, None)
                fresh.append(self._held.renew(knock.sender, knock))
        return fresh

    @property
    def known_seq(self) -> int | None:
        """A poll need not fetch a box with this number, or a lower one."""
        return self._seq

    def held(self, wall_ms: int) -> list[Knock]:
        """Return the knocks whose senders have not qualified so far."""
        for knock in [one for one in self._held.values() if not _is_valid(one, wall_ms)]:
            del self._held[knock.sender]
        return list(self._held.values())

    def accept(self, sender: EndpointId, now: float) -> None:
        """Accept a held knock. It may have displaced others, whose senders will repeat them."""
        knock = self._accepted.renew(sender, self._held.pop(sender))
        self._done_ms.renew(sender, knock.at_ms)
        self.hurry(now)

    def met(self, sender: EndpointId) -> None:
        """Forget the accepted knock of a peer that is connected."""
        self._accepted.pop(sender, None)

    def moved(self, now: float) -> None:
        """Take a change of our addresses."""
        for sender, knock in self._accepted.items():
            self._held.renew(sender, knock)
        self._accepted.clear()
        self.hurry(now)

    def hurry(self, now: float) -> None:
        """Poll eagerly for a while."""
        self._eager_until = now + EAGER_FOR_S

    def pause_s(self, now: float, *, lacks_relay: bool, is_resting: bool) -> float:
        """Return the pause between two polls."""
        if lacks_relay or now < self._eager_until:
            return EAGER_PAUSE_S
        return RESTING_PAUSE_S if is_resting else CALM_PAUSE_S

    def is_spoiled(self, now: float) -> bool:
        """Return whether somebody has lately frozen the box, or overwritten it with something else."""
        return now < self._spoiled_until

    def __len__(self) -> int:
        return len(self._held)

    def _opened(self, item: MutableItem) -> list[Knock | None] | None:
        try:
            return [self._open(one) for one in decode_box(item.value)]
        except DecodeError:
            return None

    def _open(self, sealed: bytes) -> Knock | None:
        with suppress(DecodeError):
            return open_knock(sealed, self._secret)
        return None

    def _is_news(self, knock: Knock) -> bool:
        held = self._held.get(knock.sender)
        last_ms = held.at_ms if held else self._done_ms.get(knock.sender, -1)
        return knock.at_ms > last_ms and knock.sender != self._secret.endpoint_id


def _is_valid(knock: Knock, wall_ms: int) -> bool:
    return abs(wall_ms - knock.at_ms) <= VALID_MS
