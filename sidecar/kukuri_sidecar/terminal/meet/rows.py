"""The rows of the result, and the goals by which their times are judged."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

FIND_GOAL_MS, CONNECT_GOAL_MS = 10_000, 3_000

TRIALS = {  # maps each trial's id to its title, in display order
    "dht.id": "DHT, by id",
    "dht.name": "DHT, by name",
    "dns.id": "DNS, by id",
    "pkarr.id": "pkarr, by id",
    "pkarr.name": "pkarr, by name",
    "local.id": "local network, by id",
    "local.name": "local network, by name",
    "dial.direct": "dialling directly",
    "dial.relay": "dialling by relay",
}
TITLES = {  # The further rows say what two nodes on one machine cannot show by themselves.
    **TRIALS,
    "udp.egress": "UDP to the outside",
    "bootstrap.each": "bootstrap peers",
    "sources": "ways of finding",
}


@dataclass(frozen=True)
class Row:
    """The outcome of one trial or check. ``warn`` means a missed goal, or something that is left open."""

    id: str
    status: Literal["ok", "warn", "fail", "skipped"]
    evidence: str
    time_ms: int | None = None  # to find, or to connect
    publish_ms: int | None = None
    message_ms: int | None = None
    advice_id: str | None = None
    advice: str | None = None


def goal_ms(id_: str) -> int:
    """Return the time within which the row should succeed."""
    return CONNECT_GOAL_MS if id_.startswith("dial.") else FIND_GOAL_MS


def passed(
    id_: str, time_ms: int, evidence: str, *, publish_ms: int | None = None, message_ms: int | None = None
) -> Row:
    """Return the row of a trial that has worked."""
    if time_ms <= goal_ms(id_):
        return Row(id_, "ok", evidence, time_ms, publish_ms, message_ms)
    evidence += f"; slower than the goal of {duration(goal_ms(id_))}"
    return Row(id_, "warn", evidence, time_ms, publish_ms, message_ms, "slow")


def failed(id_: str, evidence: str, advice_id: str) -> Row:
    """Return the row of a failed trial. ``advice_id`` stays its cause unless a check finds a better one."""
    return Row(id_, "fail", evidence, advice_id=advice_id)


def duration(time_ms: int) -> str:
    """Return a time as people read it."""
    return f"{time_ms} ms" if time_ms < 1000 else f"{round(time_ms / 1000, 1):g} s"
