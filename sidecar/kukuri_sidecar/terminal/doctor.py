"""``doctor``: finds out what keeps peers from connecting, and what to do about it."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kukuri_sidecar.assembly.diagnostics.advice import ADVICE
from kukuri_sidecar.net.bind_error import IN_USE
from kukuri_sidecar.node.config.sources import merge
from kukuri_sidecar.terminal.config_check import check_addresses, check_config, temporary_config
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.doctor_topics import Visit, visits_of
from kukuri_sidecar.terminal.host import Host, Json, OnEvent, RpcError
from kukuri_sidecar.terminal.screen import console, grid, mark, plain, print_json
from kukuri_sidecar.terminal.session import initialize, options_of, own_options

if TYPE_CHECKING:
    from rich.console import Console, Group, RenderableType
    from rich.spinner import Spinner

EXIT_SOMETHING_WRONG = 1
CLAIMS = ("fail", "warn")

TITLES = {  # maps each check id to its title, in display order
    "udp.egress": "UDP out",
    "udp.inbound": "UDP in",
    "captive_portal": "login pages",
    "dns.resolver": "DNS servers",
    "dht.enabled": "DHT",
    "dht.bootstrap": "DHT hosts",
    "pkarr.relays": "pkarr relays",
    "relay.each": "relays",
    "local.multicast": "local network",
    "clock.skew": "clock",
    "identity.unique": "identity",
    "bootstrap.configured": "named peers",
    "bootstrap.each": "reaching peers",
    "peer.direct": "direct paths",
    "peer.version": "protocol",
    "topic.same_id": "topics",
    "limits": "limits",
    "messages": "messages",
    "profile": "profile",
    "port.conflict": "ports",
    "nat.type": "router",
    "ipv6": "IPv6",
    "dht.own_record": "found by the DHT",
    "dns.own_record": "found by DNS",
}

# Errors from ``initialize`` are shown as failed checks. Key: error kind. Value: (check id, advice id).
START_ERRORS = {
    "profile_in_use": ("profile", "profile_in_use"),
    "profile_locked": ("profile", "profile_locked"),
    "profile_too_new": ("profile", "profile_too_new"),
    "identity_corrupt": ("profile", "identity_corrupt"),
    "storage_error": ("profile", "disk_unwritable"),
}
BESIDE_APP: Json = {
    "id": "profile",
    "status": "ok",
    "evidence": "in use by a running app; a temporary node has taken its saved configuration",
    "advice_id": None,
    "advice": None,
}
NOTES = {
    "public": "A room with a password is another topic: add --ask-password to check that one.",
    "group": "The invitation was not spent. Only joining shows whether it is used up or withdrawn.",
}


def run(arguments: argparse.Namespace) -> int:
    """Run every check; return 0 when nothing is wrong."""
    if arguments.meet:
        from kukuri_sidecar.terminal.meet.command import meet

        return 0 if meet(arguments) else EXIT_SOMETHING_WRONG
    if arguments.wait is not None:
        raise UnusableInput("--wait needs --meet")
    results: dict[str, Json] = {}
    visits, screen = visits_of(arguments), console()
    is_live = sys.stdout.isatty() and not arguments.json
    if is_live:
        from rich.live import Live
        from rich.spinner import Spinner

        turning = Spinner("dots", style="cyan")
        with Live(get_renderable=lambda: _progress(results, turning), console=screen, transient=True):
            answer = _examine(arguments, visits, results)
    else:
        answer = _examine(arguments, visits, results)
    if arguments.json:
        print_json(answer)
    elif arguments.report:
        sys.stdout.write(answer["report"])
    else:
        _print(answer, screen)
    return EXIT_SOMETHING_WRONG if _claims(answer) else 0


def _examine(arguments: argparse.Namespace, visits: Sequence[Visit], results: dict[str, Json]) -> Json:
    """Run the diagnostics and return the results.

    If the node cannot start, that becomes the first result. The remaining checks then run on a temporary
    node. So does a visit with a secret, which must not touch what the profile keeps of that topic.
    """

    def on_event(event: Json) -> None:
        results[event["id"]] = event

    options = options_of(arguments)
    if arguments.data_dir and any(visit.params.keys() != {"topic"} for visit in visits):
        options = _temporary(arguments)
        check_addresses(merge(check_config(arguments)))
    try:
        return _diagnose(arguments, options, visits, on_event)
    except RpcError as exc:
        if exc.kind == "host_identity":  # Only the app has this profile's key, which is no fault.
            return _diagnose(arguments, _temporary(arguments), visits, on_event)
        first = _start_error(exc)
    try:
        answer = _diagnose(arguments, _temporary(arguments), visits, on_event)
    except RpcError as exc:  # Even this node can fail to start, e.g. if a variable insists on a port.
        if exc.kind != "invalid_config":
            raise
        answer = {"results": [], "report": "", "topics": []}
    rest = [one for one in answer["results"] if one["id"] != first["id"]]
    if rest and first["advice_id"] == "profile_in_use":
        return {**answer, "results": [*rest, BESIDE_APP]}
    report = f"cannot start: {first['id']}: {first['evidence']}\n{answer['report'] or ''}"
    return {**answer, "results": [first, *rest], "report": report}


def _temporary(arguments: argparse.Namespace) -> Json:
    return {"ephemeral": True, "config": {**temporary_config(arguments), **options_of(arguments)["config"]}}


def _diagnose(
    arguments: argparse.Namespace, options: Json, visits: Sequence[Visit], on_event: OnEvent
) -> Json:
    with Host(own_options(arguments), on_event) as host:
        host.call("events.subscribe", types=["diagnostics.result"])
        initialize(host, options)
        # A group comes after the checks, as they would take its closed door for a fault.
        joins = [None if visit.kind == "group" else visit.join(host) for visit in visits]
        answer = host.call("diagnostics.run", report=arguments.report or arguments.json)
        topics = [
            one.diagnose(host, joined or one.join(host)) for one, joined in zip(visits, joins, strict=True)
        ]
    for topic in topics if answer["report"] else ():
        codes = ", ".join(one["code"] for one in topic["findings"])
        answer["report"] += f"{topic['kind']} topic: {codes or 'no finding'}\n"
    return {**answer, "topics": topics}


def _claims(answer: Json) -> list[Json]:
    """Return what is wrong. A topic's findings lead, as they weigh the checks against what else is known."""
    checks = {one["advice_id"]: one for one in answer["results"] if one["status"] in CLAIMS}
    claims = []
    for topic in answer["topics"]:
        for one in topic["findings"]:
            own = {"id": _name(topic), "status": "warn", "evidence": one["message"], "advice": one["remedy"]}
            claims.append(checks.pop(one["code"], own))
    said = ("no_bootstrap", "compare_topic_ids") if claims else ()
    return claims + [one for advice_id, one in checks.items() if advice_id not in said]


def _name(topic: Json) -> str:
    kind = "group" if topic["kind"] == "group" else f"{topic['kind']} topic"
    return f'{kind} "{plain(topic["name"])}"' if topic["name"] else kind


def _start_error(error: RpcError) -> Json:
    """Convert an ``initialize`` error to a failed check result; re-raise it if no check covers it."""
    check, advice_id = START_ERRORS.get(error.kind, (None, None))
    if error.kind == "invalid_config" and IN_USE in str(error):
        check, advice_id = "port.conflict", "port_taken"
    if check is None or advice_id is None:
        raise error
    evidence, advice = str(error), ADVICE[advice_id]
    return {"id": check, "status": "fail", "evidence": evidence, "advice_id": advice_id, "advice": advice}


# --- Functions that print progress and check results -----------------------------------------------------


def _progress(results: Mapping[str, Json], turning: Spinner) -> Group:
    from rich.console import Group
    from rich.text import Text

    table = grid("", "", "")
    for id_, title in TITLES.items():
        if found := results.get(id_):
            table.add_row(mark(found["status"]), title, Text(plain(found["evidence"]), "dim"))
        else:
            table.add_row(turning, Text(title, "dim"), "")
    return Group(Text("Looking around ...", "bold"), table)


def _print(answer: Json, screen: Console) -> None:
    from rich.padding import Padding
    from rich.text import Text

    claims = _claims(answer)
    lines: list[RenderableType] = []
    if claims:
        lines.append(Text("Most likely:" if len(claims) > 1 else "One thing is wrong:", "bold"))
    else:
        lines.append(Text("Nothing is wrong.", "bold green"))
    for index, claim in enumerate(claims):
        if index == 1:
            lines.append(Text("Also:", "bold"))
        finding = mark(claim["status"], _title(claim["id"]), "·", claim["evidence"])
        lines.append(Padding(finding, (0, 0, 0, 2), expand=False))
        lines.append(Padding(Text(claim["advice"]), (0, 0, 1, 4), expand=False))
    for topic in answer["topics"]:
        reached = len(topic["neighbors"]) or topic["proven"]
        lines.append(
            Text(f"{_name(topic)}: fingerprint {topic['fingerprint']}, members reached: {reached}", "bold")
        )
        if note := NOTES.get(topic["kind"]):
            lines.append(Padding(Text(note), (0, 0, 0, 2), expand=False))
    table = grid("", "", "")
    for one in answer["results"]:
        if one["status"] == "ok" and not (answer["topics"] and one["id"] == "topic.same_id"):
            table.add_row(mark("ok"), _title(one["id"]), Text(plain(one["evidence"]), "dim"))
    lines.append(table)
    for line in lines:
        screen.print(line)


def _title(id_: str) -> str:
    return TITLES.get(id_, id_)
