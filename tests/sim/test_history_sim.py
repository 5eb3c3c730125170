"""Twelve members and 2,000 messages over three days; run with -s to see the bytes."""

from pathlib import Path
from random import Random

import anyio
import pytest

from kits.cases import slow
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES
from sim.keepers import simulated_village
from sim.nodes import TOPIC, until

pytestmark = [pytest.mark.anyio, pytest.mark.long]

AUTHORS, ROUNDS, PAYLOAD_BYTES = 6, 20, 200
KILLED, KILLED_IN = 5, 9


@pytest.mark.parametrize(("run", "per_round"), [(0, 30), *slow((1, 100), (2, 100))])  # Each run has its seed.
async def test_whoever_stays_ten_seconds_has_exactly_the_window(
    rng: Random, tmp_path: Path, run: int, per_round: int
) -> None:
    async with simulated_village(rng) as village:
        members = [await village.member(n, tmp_path if n == KILLED else None) for n in range(12)]
        said: dict[bytes, int] = {}
        present: list[int] = []
        for turn in range(ROUNDS):
            # Members 8 to 11 join late. Two others are away in each round, but never member 0.
            away = rng.sample([n for n in range(1, 12) if n != KILLED], 2)
            wanted = [n for n in range(min(12, 8 + turn // 4)) if n not in away]
            for number in present:
                if number not in wanted:
                    await members[number].topics.leave(TOPIC, forget=False)
            for number in wanted:
                if number not in present:
                    await members[number].enter(members[0])
            present = wanted
            await until(lambda present=present: all(members[n].neighbors() for n in present))
            await anyio.sleep(10)
            start_ms = members[0].wall_ms() - 24 * 3_600_000
            window = [payload for payload, time_ms in said.items() if time_ms >= start_ms]
            assert [n for n in present if members[n].kept != window] == [], f"round {turn}"

            for index in range(per_round):
                author = members[rng.choice([n for n in present if n < AUTHORS and members[n].neighbors()])]
                payload = rng.randbytes(PAYLOAD_BYTES)
                author.publish(payload)
                said[payload] = author.wall_ms()
                await anyio.sleep(0.03)
                if (turn, index) == (KILLED_IN, per_round // 2):
                    victim, killed_ms = members[KILLED], author.wall_ms()
                    await victim.kill()
                    present.remove(KILLED)
                    members[KILLED] = await village.member(KILLED, tmp_path)
            await anyio.sleep(20)
            village.skip(hours=3.6)

        for member in village.started:
            assert len(set(member.received)) == len(member.received)
            assert set(member.received) <= said.keys()
        repeated = set(victim.received) & set(members[KILLED].received)
        assert all(said[payload] > killed_ms - 1000 for payload in repeated)
        late = sum(message.late for member in village.started for message in member.messages)
        least = late * (PAYLOAD_BYTES + OVERHEAD_BYTES)
        sent = sum(LENGTH_BYTES + len(body) for one in village.started for body in (*one.sent, *one.offers))
        print(f"\n{late} late messages: {sent} bytes sent, {least} at least, ratio {sent / least:.2f}")
        assert least < sent
        if per_round >= 100:  # In shorter rounds, the fixed cost of each meeting decides the ratio.
            assert sent < 1.5 * least
