"""Makes the rows that keep a verdict honest, as two nodes on one machine connect without any network."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Literal

from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.meet.plan import Plan
from kukuri_sidecar.terminal.meet.rows import Row

_ADVICE = {
    "udp_not_tested": "Direct connections to other machines may still fail. The test needs a host that "
    "answers over UDP: set `enable_dht` to true or name a running peer in `bootstrap_peers`, and do not "
    "bind to loopback.",
    "finding_not_tried": "Two nodes with this configuration may meet only by a ticket, an invitation, a "
    "bootstrap peer or your app's provider. To find each other by id or name, they need one of the ways "
    "above: each row says why it was skipped.",
    "no_source": "Nodes with this configuration meet only by a ticket, an invitation or your app's provider. "
    "Set `enable_dht`, `enable_pkarr` or `enable_local` to true, or name a running peer in "
    "`bootstrap_peers`.",
    "working_offline": "Nothing is sent while `offline` is true. Set it to false, and try again.",
}


def coverage_rows(plan: Plan, trials: Sequence[Row], results: Sequence[Json]) -> list[Row]:
    """Return the rows that follow the trials. ``results`` are those of ``diagnostics.run``."""
    ways = [row for row in trials if not row.id.startswith("dial.")]
    udp, peers = (_checked(plan, id_, results) for id_ in ("udp.egress", "bootstrap.each"))
    if udp.id not in plan.skipped_checks and udp.status != "fail":
        if plan.is_on_loopback:
            udp = _advised(udp.id, "warn", "not tested: the node is bound to loopback", "udp_not_tested")
        elif udp.status == "skipped":
            udp = _advised(udp.id, "warn", f"not tested: {udp.evidence}", "udp_not_tested")
    if peers.status == "fail" and any(row.status in ("ok", "warn") for row in ways):
        peers = replace(peers, status="warn")  # Nodes meet without these peers.
    return [udp, peers, _sources(plan, ways, peers)]


def _checked(plan: Plan, id_: str, results: Sequence[Json]) -> Row:
    if why := plan.skipped_checks.get(id_):
        return Row(id_, "skipped", why)
    one = next(one for one in results if one["id"] == id_)
    return Row(id_, one["status"], one["evidence"], advice_id=one["advice_id"], advice=one["advice"])


def _sources(plan: Plan, ways: Sequence[Row], peers: Row) -> Row:
    if plan.config.offline:
        return _advised("sources", "skipped", "`offline` is true", "working_offline")
    if tried := sum(row.status != "skipped" for row in ways):
        return Row("sources", "ok", f"{tried} of {len(ways)} tried")
    if plan.has_source or peers.status in ("ok", "warn"):
        return _advised("sources", "warn", "the configuration lets none be tried", "finding_not_tried")
    return _advised("sources", "fail", "no source is on, and no bootstrap peer was reached", "no_source")


def _advised(id_: str, status: Literal["warn", "fail", "skipped"], evidence: str, advice_id: str) -> Row:
    return Row(id_, status, evidence, advice_id=advice_id, advice=_ADVICE[advice_id])
