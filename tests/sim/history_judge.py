"""Judges what histories add to the delivery contract: cursors, retractions, and silence after catching up."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from math import inf

from sim.judge import NEWS, Host, spans

CATCH_UP_S = 45.0  # Histories have caught up this long after the last news, even if one had to ask again.
ROUND_S = 10.0  # What an offer sets off is over after this long.

Found = Iterator[tuple[str, str]]  # a fault, and the id of the message that it concerns


def judge_histories(hosts: Sequence[Host]) -> list[str]:
    """Judge a run that has settled, in which each host has followed from its last position."""
    sent = {
        one.message_id: (host.name + ("" if keep else " (keep: false)"), seq, one)
        for host in hosts
        for keep in (True, False)
        for seq, one in enumerate((one for one in host.sent if one.keep == keep), 1)
    }
    found: dict[str, list[int]] = defaultdict(list)
    for host in {host.endpoint_id: host for host in hosts}.values():
        runs = [one for one in hosts if one.endpoint_id == host.endpoint_id]
        faults = [*_entries(runs, {name: one.payload for name, (_, _, one) in sent.items()})]
        if host.ended_at == inf:
            faults += [*_omissions(runs), *_retractions(host, hosts)]
        for kind, name in faults:
            author, seq, _ = sent.get(name, ("nobody", 0, None))
            found[f"{kind}: at {host.name}, from {author}"].append(seq)
    return [*(f"{fault}: {spans(seqs)}" for fault, seqs in found.items()), *_chatter(hosts)]


def _entries(runs: Sequence[Host], payloads: dict[str, object]) -> Found:
    """Check what one member's cursors gave, in all its runs."""
    given: dict[tuple[str, str], Host | None] = {}  # with the run, if the entry was not stored
    newest: Counter[tuple[str, int]] = Counter()
    for run in runs:
        for _, entry in run.of("topic.entry"):
            kind, name = entry["kind"], entry["message_id"]
            if given.get((kind, name), False) in (None, run):
                yield f"cursor repeats a {kind}", name
            elif kind == "message":
                if entry["payload_b64"] != payloads.get(name):
                    yield "cursor alters", name
                if ("retraction", name) in given and not run.evicts:
                    yield "cursor gives a retracted text", name
                if entry["stored"] and not entry["late"]:
                    source = entry["author"], entry["author_session"]
                    if entry["author_seq"] < newest[source]:
                        yield "cursor out of order", name
                    newest[source] = max(newest[source], entry["author_seq"])
            given[kind, name] = None if entry["stored"] else run


def _omissions(runs: Sequence[Host]) -> Found:
    host = runs[-1]
    given = {(entry["kind"], entry["message_id"]) for run in runs for _, entry in run.of("topic.entry")}
    due = {("message", name) for name in host.stored}
    if not host.evicts:
        due |= {("retraction", name) for name in host.retractions if ("message", name) in given}
    if not host.was_absent:  # What is not stored passes a closed cursor by.
        heard = {event["message_id"] for _, event in host.of("topic.message") if not event["late"]}
        own = {one.message_id for one in host.sent}
        due |= {("message", name) for name in heard | own if ("retraction", name) not in given}
    return ((f"cursor omits a {kind}", name) for kind, name in due - given)


def _retractions(host: Host, hosts: Sequence[Host]) -> Found:
    reported = {event["message_id"] for _, event in host.of("topic.retracted")}
    known = host.retracted | host.retractions | reported
    for other in hosts:
        if other.ended_at == inf and other.endpoint_id in host.neighbors:
            known |= other.retractions
    yield from (("retracted text is stored", name) for name in known & host.stored)
    if not host.evicts:
        yield from (("retraction is not stored", name) for name in known - host.retractions)
        heard = {event["message_id"] for _, event in host.of("topic.message")}
        yield from (("retraction is not reported", name) for name in (heard & known) - reported)


def _chatter(hosts: Sequence[Host]) -> Iterator[str]:
    """Once all have caught up, each may make each neighbour one offer, and answer those that it gets.

    A neighbour with low limits may never take a write, so its author may go on asking, but only rarely.
    """
    calm_at = CATCH_UP_S + max((at for host in hosts for at, _ in host.of(*NEWS)), default=0)
    offers = defaultdict(list)
    for host in hosts:
        for frame in host.frames:
            if frame.is_offer and frame.at > calm_at - ROUND_S:
                offers[host.endpoint_id, frame.peer].append(frame.at)
    for host in hosts:
        for peer in sorted({frame.peer for frame in host.frames}):
            rounds = offers[host.endpoint_id, peer] + offers[peer, host.endpoint_id]
            frames = [frame for frame in host.frames if frame.peer == peer and frame.at > calm_at]
            extra = [frame for frame in frames if frame.is_offer][1:]
            others = [frame for frame in frames if not any(0 <= frame.at - at < ROUND_S for at in rounds)]
            extra += [frame for frame in others if not frame.is_about_unsent]
            asked = [frame for frame in others if frame.is_about_unsent]
            # Each of the two may ask, so one direction has a question and an answer in each round.
            extra += [
                later for one, later in zip(asked, asked[2:], strict=False) if later.at < one.at + ROUND_S
            ]
            if extra:
                yield f"not silent: {host.name} sends {peer[:10]} {len(extra)} frames, {extra[0].at:.0f} s"
