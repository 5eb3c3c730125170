"""`make sim-presence`: the production rolls of many members on a random overlay; lists and bytes per node."""

import argparse
import heapq
from collections import Counter
from functools import cache, partial
from itertools import count
from math import inf
from random import Random
from unittest.mock import patch

from kukuri_sidecar.proto.presence.roll import RENEW_S, Roll
from kukuri_sidecar.wire import access
from kukuri_sidecar.wire.delivery import encode_delivery
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey

TOPIC = TopicId(b"p" * 32)
DELAY_S = 0.04
NEIGHBORS = 5  # HyParView's active view
DEAD_S = 15.0  # until a silent connection counts as lost


class Crowd:
    """Members on an overlay that changes only when it is told to, or when a connection dies."""

    def __init__(self, size, rng):
        self.now, self.sent, self.lists, self.links = 0.0, Counter(), {}, {}
        self.rolls, self.asleep_s = {}, Counter()  # the time that each monotonic clock has missed
        self._rng, self._queue, self._serial, self._armed = rng, [], count(), {}
        self._stopped, self._dropped, self.delay_s = {}, 0, DELAY_S
        # Each record is verified once, not by each of a thousand nodes.
        self._verify = cache(access.verify_envelope)
        ids = [self.add() for _ in range(size)]
        links = [(ids[index - 1], one) for index, one in enumerate(ids)]
        for _ in range(NEIGHBORS - 2):
            rng.shuffle(ids)
            links += zip(ids[::2], ids[1::2], strict=False)
        for a, b in links:
            self.link(a, b)

    def add(self, *, is_member=True):
        secret, skew = SecretKey(self._rng.randbytes(32)), self._rng.randrange(10**8)
        member = secret.endpoint_id
        roll = Roll(access.TopicAccess(TOPIC), secret, self._rng, lambda: skew + int(1e3 * self.now))
        self.rolls[member], self.links[member] = roll, {}
        if is_member:
            self.lists[member] = set()
            roll.show(b'{"name":"member %d"}' % len(self.rolls), self.now + self._rng.random())
            self._arm(member)
        return member

    def link(self, a, b):
        for member, peer in ((a, b), (b, a)):
            self.links[member][peer] = None
            self.rolls[member].neighbor_up(peer, self.clock(member))
            self._arm(member)

    def cut(self, a, b, after_s=DEAD_S, reason="connection_lost"):
        """Stop a link's traffic; both ends notice ``after_s``."""

        def down(member, peer):
            if peer not in self.links[member]:
                self.rolls[member].neighbor_down(peer, reason, self.clock(member))

        for member, peer in ((a, b), (b, a)):
            del self.links[member][peer]
            self._at(self.now + after_s, member, partial(down, member, peer))

    def leave(self, member):
        self._send(member, self.rolls[member].leave(self.clock(member)))
        self.crash(member, 2 * DELAY_S)

    def crash(self, member, after_s=DEAD_S):
        for peer in list(self.links[member]):
            self.cut(member, peer, after_s)
        del self.rolls[member]
        self.lists.pop(member, None)

    def stop(self, member):
        """Put a node to sleep; what is sent to it waits."""
        self._stopped[member] = (self.now, [])

    def wake(self, member, *, was_suspended):
        since, waiting = self._stopped.pop(member)
        self.asleep_s[member] += was_suspended * (self.now - since)
        for action in waiting:
            self._at(self.now, member, action)

    def clock(self, member):
        return self.now - self.asleep_s[member]

    def run(self, seconds):
        """Let time pass; return how many members all nodes together have dropped meanwhile."""
        end, self._dropped = self.now + seconds, 0
        with patch.object(access, "verify_envelope", self._verify):
            while self._queue and self._queue[0][0] <= end:
                self.now, _, member, action = heapq.heappop(self._queue)
                if member in self._stopped:
                    self._stopped[member][1].append(action)
                elif member in self.rolls:
                    self._note(member, action() or ())
                    self._arm(member)
        self.now = end
        return self._dropped

    def tell(self, member, peer, message):
        self.sent[member] += sum(LENGTH_BYTES + len(body) for body in encode_delivery(message, 4_096))
        self._at(
            self.now + self.delay_s, peer, lambda: self.rolls[peer].receive(member, message, self.clock(peer))
        )

    @property
    def is_right(self):
        return self.see_each_other(self.lists)

    def see_each_other(self, members):
        """Return whether these members list each other, and nobody else."""
        return all(self.lists[member] == set(members) - {member} for member in members)

    def _note(self, member, changes):
        for change in changes:
            if (listed := self.lists.get(member)) is not None:
                self._dropped += change.state is None
                (listed.remove if change.state is None else listed.add)(change.member)

    def _send(self, member, messages):
        for peer, message in messages:
            if peer in self.links[member]:
                self.tell(member, peer, message)

    def _ring(self, member, due):
        if self._armed[member] != due:
            return ()
        self._armed[member] = inf
        changes, messages = self.rolls[member].on_deadline(self.clock(member))
        self._send(member, messages)
        return changes

    def _arm(self, member):
        due = self.rolls[member].deadline() + self.asleep_s[member] + 1e-6  # against rounding
        if due < self._armed.get(member, inf):
            self._armed[member] = due
            self._at(max(due, self.now), member, partial(self._ring, member, due))

    def _at(self, at, member, action):
        heapq.heappush(self._queue, (at, next(self._serial), member, action))


def seconds_until_right(crowd, step_s):
    began = crowd.now
    while not crowd.is_right and crowd.now < began + 2 * RENEW_S:
        crowd.run(step_s)
    return crowd.now - began


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", nargs="+", type=int, default=[20, 50, 200])
    print("| Members | Lists right | Dropped wrongly | Sent per node, mean and most | Leave | Crash |")
    for size in parser.parse_args().nodes:
        crowd = Crowd(size, Random(size))
        dropped = crowd.run(30)
        crowd.sent.clear()
        dropped += crowd.run(RENEW_S)
        is_right, rates = crowd.is_right, [sent / RENEW_S for sent in crowd.sent.values()]
        times = []
        for end in (crowd.leave, crowd.crash):
            end(next(iter(crowd.rolls)))
            times.append(f"{seconds_until_right(crowd, 0.1):.1f} s")
        traffic = f"{sum(rates) / size:.0f} and {max(rates):.0f} B/s"
        print(f"| {size} | {is_right} | {dropped} | {traffic} | {' | '.join(times)} |", flush=True)


if __name__ == "__main__":
    main()
