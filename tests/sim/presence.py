"""`make sim-presence`: the production rolls of many members on a random overlay; lists and bytes per node."""

import argparse
import heapq
from collections import Counter
from functools import cache
from itertools import count
from math import inf
from random import Random
from unittest.mock import patch

from kukuri_sidecar.proto.presence import RECORDS_PER_S, RENEW_S, Roll
from kukuri_sidecar.wire import access
from kukuri_sidecar.wire.delivery import encode_delivery
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey

TOPIC = TopicId(b"p" * 32)
DELAY_S = 0.04
NEIGHBORS = 5  # HyParView's active view


class Crowd:
    def __init__(self, size, rng):
        self.now, self.sent, self.lists = 0.0, Counter(), {}
        self._queue, self._serial, self._armed = [], count(), {}
        secrets = [SecretKey(rng.randbytes(32)) for _ in range(size)]
        skews = [rng.randrange(10**8) for _ in secrets]
        self.rolls = {
            one.endpoint_id: Roll(
                access.TopicAccess(TOPIC), one, rng, lambda skew=skew: skew + int(1e3 * self.now)
            )
            for one, skew in zip(secrets, skews, strict=True)
        }
        ids = list(self.rolls)
        links = [(ids[index - 1], one) for index, one in enumerate(ids)]
        for _ in range(NEIGHBORS - 2):
            rng.shuffle(ids)
            links += zip(ids[::2], ids[1::2], strict=False)
        for a, b in links:
            self.rolls[a].neighbor_up(b, 0.0)
            self.rolls[b].neighbor_up(a, 0.0)
        for number, (member, roll) in enumerate(self.rolls.items()):
            self.lists[member] = set()
            roll.show(b'{"name":"member %d"}' % number, rng.random())
            self._arm(member)

    def run(self, seconds):
        """Let time pass; return how many members each node has dropped meanwhile."""
        end, dropped = self.now + seconds, 0
        # Each record is verified once, not by each of a thousand nodes.
        with patch.object(access, "verify_envelope", cache(access.verify_envelope)):
            while self._queue and self._queue[0][0] <= end:
                self.now, _, member, sender, message = heapq.heappop(self._queue)
                roll = self.rolls.get(member)
                if roll is None or (message is None and self._armed[member] != self.now):
                    continue
                if message is None:
                    self._armed[member] = inf
                    changes, messages = roll.on_deadline(self.now)
                    self._send(member, messages)
                else:
                    changes = roll.receive(sender, message, self.now)
                for change in changes:
                    dropped += change.state is None
                    (self.lists[member].remove if change.state is None else self.lists[member].add)(
                        change.member
                    )
                self._arm(member)
        self.now = end
        return dropped

    def leave(self, member):
        self._send(member, self.rolls[member].leave(self.now))
        self.crash(member)

    def crash(self, member):
        del self.rolls[member], self.lists[member]

    @property
    def is_right(self):
        return all(listed == self.rolls.keys() - {member} for member, listed in self.lists.items())

    def _send(self, member, messages):
        for peer, message in messages:
            self.sent[member] += sum(LENGTH_BYTES + len(body) for body in encode_delivery(message, 4_096))
            heapq.heappush(self._queue, (self.now + DELAY_S, next(self._serial), peer, member, message))

    def _arm(self, member):
        if (due := self.rolls[member].deadline()) < self._armed.get(member, inf):
            self._armed[member] = due
            heapq.heappush(self._queue, (due, next(self._serial), member, None, None))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", nargs="+", type=int, default=[20, 50, 200, 1_000])
    print(
        "| Members | Lists right | Dropped wrongly | Sent per node, mean and most | Leave shows within 1 s |"
    )
    for size in parser.parse_args().nodes:
        crowd = Crowd(size, Random(size))
        dropped = crowd.run(30)
        crowd.sent.clear()
        dropped += crowd.run(seconds := max(4 * RENEW_S, size / RECORDS_PER_S))
        is_right, rates = crowd.is_right, [sent / seconds for sent in crowd.sent.values()]
        crowd.leave(next(iter(crowd.rolls)))
        crowd.run(1)
        traffic = f"{sum(rates) / size:.0f} and {max(rates):.0f} B/s"
        print(f"| {size} | {is_right} | {dropped} | {traffic} | {crowd.is_right} |", flush=True)


if __name__ == "__main__":
    main()
