"""The calls of `make bench-sixty` whose cost must not grow with age or with other rooms.

Each measurement returns the CPU milliseconds of one call, early and late.
"""

from __future__ import annotations

import json
import time
from base64 import b64encode
from collections.abc import Iterator
from random import Random
from typing import Any

from archive_messages import keys_of
from archive_stores import add_to_store
from rows import median
from sixty_groups import GROUPS
from sixty_host import Sidecar, Version, require
from sixty_profiles import DAY_MS
from sixty_uses import MEETING_S, scratch

from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import Json

TURNS, RETRACTIONS, SESSIONS = 9, 800, (400, 4_400)
AFTERMATH_S = 0.3  # Files are freed after the answer.


def likes(version: Version) -> tuple[float, float]:
    """Take a like back in the only group, and beside 59 quiet ones. All free their files."""
    with scratch() as folder, Sidecar(version) as ada:
        ada.initialize(folder)
        like = _group_with_a_file(ada, 0) | {"emoji": "👍"}
        alone = _unlike_ms(ada, like)
        for number in range(1, GROUPS):
            _group_with_a_file(ada, number)
        return alone, _unlike_ms(ada, like)


def _group_with_a_file(ada: Sidecar, number: int) -> Json:
    room = {"topic_id": ada.ask("group.create", name=f"group {number}")["topic_id"]}
    ada.ask("topic.join", **room, free_files=True)
    added = ada.ask("blob.add", **room, data_b64=b64encode(Random(number).randbytes(2_000)).decode())
    return room | {"message_id": _post(ada, room, {"file": {one: added[one] for one in ("hash", "ticket")}})}


def _unlike_ms(ada: Sidecar, like: Json) -> float:
    costs = []
    ada.rest()
    for _ in range(TURNS):
        ada.ask("topic.react", **like, on=True)
        ada.rest(AFTERMATH_S)
        before = ada.cpu_s()
        require(ada.ask("topic.react", **like, on=False)["changed"], "a like to take back")
        ada.rest(AFTERMATH_S)
        costs.append(1000 * (ada.cpu_s() - before))
    return median(costs)


def marks(version: Version) -> tuple[float, float]:
    """Mark a new message as read in a private room, after few and after many sessions."""
    few, many = (_mark_ms(version, sessions) for sessions in SESSIONS)
    return few, many


def _mark_ms(version: Version, sessions: int) -> float:
    keys, costs = keys_of(0), []
    with scratch() as folder:
        add_to_store(folder, file_name(keys.topic_id, True), _one_message_a_session(sessions))
        with Sidecar(version) as ada:
            ada.initialize(folder)
            joined = ada.ask(
                "topic.join", key_hex=keys.secret.hex(), history={"forever": True}, remember=True
            )
            room = {"topic_id": joined["topic_id"]}
            require(ada.ask("topic.count", **room, unread="")["count"] == sessions, "unread messages")
            ada.ask("topic.mark_read", **room)
            for _ in range(TURNS):
                _post(ada, room, {"text": "news"})
                ada.rest(AFTERMATH_S)
                costs.append(_call_ms(ada, "topic.mark_read", **room))
            require(ada.ask("topic.count", **room, unread="")["count"] == 0, "all messages to be read")
    return median(costs)


def _one_message_a_session(sessions: int) -> Iterator[bytes]:
    rng, access, now_ms = Random(1), SharedKeyAccess(keys_of(0)), int(time.time() * 1000)
    secret = SecretKey(rng.randbytes(32))
    for age in range(sessions, 0, -1):
        ts_ms = now_ms - age * DAY_MS // 4
        yield access.seal(
            secret, b"{}", rng.getrandbits, ts_ms=ts_ms, session=4 * age, seq=1, flags=FLAG_LOGGED
        )


def retractions(version: Version) -> tuple[float, float]:
    """As an admin, retract the messages of a member who is offline. Compare the first with the last."""
    with scratch() as folder, Sidecar(version) as ada:
        ada.initialize(folder / "ada")
        room = {"topic_id": ada.ask("group.create", name="club")["topic_id"]}
        with Sidecar(version) as ben:
            ben.initialize(folder / "ben")
            ben.ask("topic.join", invitation=ada.ask("topic.invite", **room)["invitation"])
            ben.ask("group.wait", **room)
            names = [_post(ben, room, {"text": f"spam {number}"}) for number in range(RETRACTIONS)]
            deadline = time.monotonic() + MEETING_S
            while ada.ask("topic.count", **room)["count"] < RETRACTIONS:
                require(time.monotonic() < deadline, "the member's messages")
                ada.rest()
        ada.rest()
        costs = [_call_ms(ada, "topic.retract", **room, message_id=one) for one in names]
        require(ada.ask("topic.count", **room)["count"] == 0, "all messages to be gone")
    return median(costs[: RETRACTIONS // 20]), median(costs[-RETRACTIONS // 20 :])


def _post(sidecar: Sidecar, room: Json, data: Json) -> str:
    payload = b64encode(json.dumps(data).encode()).decode()
    sent = sidecar.ask("topic.publish", **room, payload_b64=payload, if_isolated="queue", if_busy="wait")
    return str(sent["message_id"])


def _call_ms(sidecar: Sidecar, method: str, **params: Any) -> float:
    before = sidecar.cpu_s()
    sidecar.ask(method, **params)
    return 1000 * (sidecar.cpu_s() - before)
