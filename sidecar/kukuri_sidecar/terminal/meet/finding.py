"""Times how long one source takes to return the other node's record. No dial has to succeed for that."""

from __future__ import annotations

import secrets
import time
from collections.abc import Sequence

from kukuri_sidecar.terminal.host import RpcError
from kukuri_sidecar.terminal.meet.nodes import Node, Pair
from kukuri_sidecar.terminal.meet.rows import Row, duration, failed, passed

ASK_AGAIN_S = 1.0  # The servers may be public ones.
GLANCE_MS = 100  # `topic.diagnose` then says what is known, and has no time for checks.
LONGEST_LOOKUP_MS = 20_000


def by_id(pair: Pair, source: str) -> Row:
    """Wait until the record is published, and then ask for it, so that no resolver caches its absence."""
    id_, sink = f"{source}.id", "pkarr" if source == "dns" else source
    waited = duration(round(1000 * pair.patience_s))
    is_stored, publish_ms = pair.until(lambda: pair.sought.seen("discovery.published", sink=sink, ok=True))
    if not is_stored:
        refusals = [event["error"] for event in pair.sought.seen("discovery.published", sink=sink)]
        records = pair.sought.host.call("privacy.describe")["published"]
        if any(one["sink"] == sink and one["effective"] == "none" for one in records):
            return failed(id_, "the node has no address or relay that it may publish", "nothing_to_publish")
        error = f" ({refusals[-1]})" if refusals else ""
        cause = "pkarr_limited" if "rate_limited" in refusals[-1:] else f"{sink}_not_stored"
        through = " through pkarr" if source == "dns" else ""
        return failed(id_, f"the record was not published{through} within {waited}{error}", cause)
    errors: list[str] = []
    deadline = time.monotonic() + pair.patience_s

    def ask() -> bool:
        left_ms = min(max(round(1000 * (deadline - time.monotonic())), GLANCE_MS), LONGEST_LOOKUP_MS)
        params = {"endpoint_id": pair.sought.id, "sources": [source], "until": "first", "timeout_ms": left_ms}
        try:
            pair.seeker.host.call("discovery.resolve", **params)
        except RpcError as exc:
            if exc.kind != "no_addresses":
                raise
            errors.append(exc.details["source_errors"].get(source, exc.kind))
            return False
        return True

    is_found, time_ms = pair.until(ask, ASK_AGAIN_S)
    if not is_found:
        evidence = f"the record was published, but not found within {waited} ({errors[0]})"
        return failed(id_, evidence, f"{source}_not_returned")
    return passed(id_, time_ms, f"after {duration(publish_ms)} to publish the record", publish_ms=publish_ms)


def by_name(pair: Pair, source: str, schemes: Sequence[str]) -> Row:
    """Let both join a random topic, and wait until one has found the other.

    Either will do, because a node does not report a member that has already called it.
    """
    id_, name = f"{source}.name", f"doctor {secrets.token_hex(16)}"
    for node in (pair.sought, pair.seeker):
        topic_id = node.host.call("topic.join", topic=name, rendezvous={"schemes": schemes})["topic_id"]

    def look() -> bool:
        ways = ((pair.seeker, pair.sought), (pair.sought, pair.seeker))
        if any(_has_id(finder, other, topic_id) for finder, other in ways):
            return True
        if source == "local":  # No event tells that a record on the local network names our topic.
            searches = pair.seeker.host.call("topic.diagnose", topic_id=topic_id, timeout_ms=GLANCE_MS)
            return any(one["way"] == "local" and one["found"] for one in searches["searches"])
        return any(_has_address(finder, other, topic_id) for finder, other in ways)

    is_found, time_ms = pair.until(look)
    if not is_found:
        evidence = f"neither found the other within {duration(round(1000 * pair.patience_s))}"
        return failed(id_, evidence, f"{source}_no_member")
    return passed(id_, time_ms, "after both had joined")


def _has_id(finder: Node, other: Node, topic_id: str) -> bool:
    types = ("discovery.peer_found", "topic.neighbor_up")
    return any(finder.seen(one, topic_id=topic_id, endpoint_id=other.id) for one in types)


def _has_address(finder: Node, other: Node, topic_id: str) -> bool:
    """Return whether an announced address is the other's, and not the finder's own or an invented one."""
    if not (found := _addresses_found(finder, topic_id)):
        return False
    info = other.host.call("node.info")
    if found & {one["address"] for one in info["addresses"]}:
        return True
    # A node that does not know its public address finds its own announcement too, like a stranger's.
    is_unsure = info["nat"] in ("unknown", "address_dependent")
    return is_unsure and bool(found & _addresses_found(other, topic_id))


def _addresses_found(node: Node, topic_id: str) -> set[str]:
    return {
        one for event in node.seen("discovery.peer_found", topic_id=topic_id) for one in event["addresses"]
    }
