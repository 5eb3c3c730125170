"""One attack as a process: `python -m adversary.attacker NAME ENDPOINT_ID IP:PORT TOPIC SECONDS`.

Prints its own figures as JSON at the end.
"""

from __future__ import annotations

import json
import sys
import time

from adversary import floods, histories, intruders, members
from adversary.gang import PROOF_BITS, Attack, Intruder, Target
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId

NEWCOMER_EVERY_S = 0.5
PATIENCE_S = 5.0


def newcomers(target: Target, seconds: float) -> dict[str, float | str]:
    """Dial twice a second as honest new peers do; return how many got in within 3 s, and how long it took."""
    times: list[float] = []
    tried = 0
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        begun = time.monotonic()
        visitor = Intruder("0.0.0.0", proof_bits=PROOF_BITS)
        visitor.dial(target, PATIENCE_S)
        tried += 1
        while not (visitor.is_in or visitor.failures):
            time.sleep(0.001)
            visitor.receive()
            visitor.pump(time.monotonic())
        took = time.monotonic() - begun
        if visitor.is_in:
            times.append(took)
            assert visitor.connection is not None
            visitor.connection.close(0, "good bye")
            visitor.pump(time.monotonic())
        visitor.socket.close()
        time.sleep(max(0.0, NEWCOMER_EVERY_S - took))
    return {
        "tried": tried,
        "in_3_s": sum(took <= 3 for took in times),
        "slowest_s": round(max(times, default=-1), 2),
    }


ATTACKS: dict[str, Attack] = {
    attack.__name__: attack
    for attack in (
        *(newcomers, floods.initials, floods.drips, floods.garbage, floods.reflection),
        *(floods.multicasts, floods.bombs),
        *(intruders.sybils, intruders.joiners, intruders.holes, intruders.streams),
        *(
            members.deaf,
            members.silent,
            members.lengths,
            members.announcements,
            members.shouts,
            members.talks,
            members.greed,
        ),
        *(members.repeats, members.slander, histories.histories),
    )
}


def main() -> None:
    """Run the attack that the arguments name."""
    name, endpoint_id, address, topic_id, seconds = sys.argv[1:]
    target = Target(
        EndpointId.from_hex(endpoint_id),
        tuple(SocketAddr.parse(address)),  # type: ignore[arg-type]  # host and port
        TopicId.from_hex(topic_id),
    )
    print(json.dumps(ATTACKS[name](target, float(seconds))))


if __name__ == "__main__":
    main()
