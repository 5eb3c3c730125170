"""Gives each row that has failed or was slow a cause, and says what to do about it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.meet.rows import Row

_DHT = ("udp.egress", "dht.bootstrap")
_MULTICAST = ("local.multicast", "port.conflict")
_LONGER = "Try again with a longer --wait."

# Key: what a trial has seen. Value: (the checks that may know why, the advice if they find nothing).
SYMPTOMS: dict[str, tuple[tuple[str, ...], str]] = {
    "slow": ((), "It works, but slowly. Try again on an idle machine and line, or use nearer servers."),
    "nothing_to_publish": (
        ("udp.egress", "relay.each"),
        "Connect this machine to a network, and check `net.bind_v4`, `net.bind_v6` and `relay.urls`.",
    ),
    "dht_not_stored": (
        _DHT,
        f"The DHT answers, but has not stored the record. Check `dht.bootstrap_nodes`. {_LONGER}",
    ),
    "dht_not_returned": (
        _DHT,
        f"The DHT has taken the record, but does not return it. Check `dht.bootstrap_nodes`. {_LONGER}",
    ),
    "dht_no_member": (
        (*_DHT, "clock.skew"),
        f"The DHT answers, but does not return the topic's members. Check `dht.bootstrap_nodes`. {_LONGER}",
    ),
    "pkarr_limited": (
        (),
        "The pkarr relay limits the writes from this network. Try again in a minute, or name a relay of your "
        "own in `pkarr.relays`.",
    ),
    "pkarr_not_stored": (
        ("pkarr.relays", "clock.skew"),
        "The pkarr relay answers, but does not take records. Check the URLs in `pkarr.relays`, and that a "
        "proxy lets PUT requests through.",
    ),
    "pkarr_not_returned": (
        ("pkarr.relays",),
        "The pkarr relay has taken the record, but does not return it. Check for a cache in front of it, or "
        "name another one in `pkarr.relays`.",
    ),
    "pkarr_no_member": (
        ("pkarr.relays", "clock.skew"),
        "The pkarr relay answers, but has not passed on the topic's members. It may refuse or limit the "
        f"writes from this network: check `pkarr.relays`. {_LONGER}",
    ),
    "dns_not_returned": (
        ("dns.resolver",),
        "DNS does not return what the pkarr relay has stored. `dns.origins` must name a domain that one of "
        "`pkarr.relays` serves. If it does, a resolver filters the answers: name another in `dns.servers`.",
    ),
    **dict.fromkeys(
        ("local_not_stored", "local_not_returned", "local_no_member"),
        (
            _MULTICAST,
            "Multicast does not pass between two programs on this machine. Allow UDP port 5353 in its "
            "firewall, and check `local.interfaces` and `net.bind_v4`.",
        ),
    ),
    "direct_not_connected": (
        (),
        "Two programs on this machine cannot exchange UDP packets. Allow them in its firewall or VPN.",
    ),
    "relay_not_connected": (
        ("relay.each",),
        "The relay answers, but does not carry a connection. Check that a proxy lets WebSockets through, or "
        "name another relay in `relay.urls`.",
    ),
}
# These faults explain a server that cannot be reached better than its own check does.
_DEEPER = ("offline", "no_internet", "captive_portal", "dns_dead", "dns_blocks_names")
_DEEPER_CHECKS = ("udp.egress", "captive_portal", "dns.resolver")


def checks_for(rows: Sequence[Row]) -> list[str]:
    """Return the checks of ``diagnostics.run`` that may explain the rows."""
    own = [check for row in rows if row.advice_id for check in SYMPTOMS[row.advice_id][0]]
    return list(dict.fromkeys([*own, *_DEEPER_CHECKS])) if own else []


def explained(row: Row, results: Sequence[Json]) -> Row:
    """Return the row with its advice. ``results`` are those of the checks, the likeliest cause first."""
    if row.advice_id is None:
        return row
    checks, advice = SYMPTOMS[row.advice_id]
    is_unreachable = any(one["id"] in checks and one["status"] != "ok" for one in results)
    for one in results:
        if one["advice_id"] and (one["id"] in checks or (is_unreachable and one["advice_id"] in _DEEPER)):
            evidence = f"{row.evidence}; {one['evidence']}"
            return replace(row, evidence=evidence, advice_id=one["advice_id"], advice=one["advice"])
    return replace(row, advice=advice)
