"""Runs one attack on a victim among honest peers and measures the effect on the victim and on the peers."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from math import inf
from typing import Any

import anyio
from anyio.abc import TaskStatus

from adversary.delays import Answer
from adversary.keepers import Keepers
from adversary.prelude import warm_up
from adversary.street import Street, carried, ear, street
from adversary.victim import Victim
from guards.history import Delivered, History
from peers.peer import PeerTimeout, RustPeer, rust_peer
from peers.sidecar import ROOT, Sidecar, node
from peers.swarm import TOPIC, Member, form, history_of, talking, until_complete

HONEST_RUSTS = HONEST_SIDECARS = 2
TALK_EVERY_S = 0.2  # publish interval of each of the five honest peers
SETTLE_S = 1.0
CALM_S = 4.0  # measured before the attack, as the baseline
DIAL_EVERY_S = 0.5
LOOK_EVERY_S = 0.02
UNANSWERED_MS = 10_000.0  # an answer of a Rust peer counts as lost after this time
DELIVERED_WITHIN_S = 15.0  # after the end of the attack
BACK_WITHIN_S = 60.0
BACK_SHARE = 1.10  # memory may end at most 10 % above its size before the attack
ENVIRONMENT = {**os.environ, "PYTHONPATH": f"{ROOT / 'sidecar'}:{ROOT / 'tests'}"}
# Honest peers and attackers stand for other machines, so the victim and its host get the cores first.
HONEST_NICE, NICE = "8", "13"


@dataclass(frozen=True)
class Conditions:
    """Configuration of the victim and behaviour of its host."""

    is_rust: bool = False
    config: dict[str, Any] = field(default_factory=dict)  # of a sidecar
    limits: dict[str, int] = field(default_factory=dict)  # set on a sidecar after its warm-up
    is_busy: bool = False  # the host publishes 1,000 messages a second, also during the baseline
    company: str = ""  # an attack that already runs during the baseline, to compare with
    is_mute: bool = False  # the host stops reading stdout
    is_guarded: bool = False  # the host is asked about every unknown peer and admits only the honest ones
    has_history: bool = False  # the sidecars share a second topic, which keeps history


@dataclass
class Outcome:
    """Measurements of one victim."""

    delivered: float = 0.0  # share of honest messages that arrived, over all honest receivers
    lost: int = 0
    calm_p99_ms: float = 0.0  # baseline, before the attack
    latency_p99_ms: float = 0.0
    newcomers: dict[str, float] = field(default_factory=dict)
    dials_s: list[float] = field(default_factory=list)  # seconds per dial to a new peer; inf: failed
    rss_before_mib: float = 0.0
    rss_peak_mib: float = 0.0
    rss_after_mib: float = 0.0
    back_after_s: float | None = None  # seconds; None: not within a minute
    answers: list[Answer] = field(default_factory=list)
    cpu_share: float = 0.0
    amplification: float = 0.0
    attack: dict[str, float | str] = field(default_factory=dict)
    honest_neighbors: float = 0.0  # share of the time with at least two honest neighbors
    figures: dict[str, Any] = field(default_factory=dict)  # `metrics.get` of a sidecar after the attack
    bystander_packets: int = 0
    exit_s: float | None = None  # seconds from the end of stdin to the exit, if the host read nothing
    is_dead: bool = False

    @property
    def answer_p999_ms(self) -> float:
        return quantile([one.took_ms for one in self.answers], 0.999)

    @property
    def slowest(self) -> Answer | None:
        return max(self.answers, key=lambda one: one.took_ms, default=None)


@dataclass
class Look:
    """Values that are sampled while the attack runs."""

    rss_mib: list[float] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    neighbors: list[int] = field(default_factory=list)


@asynccontextmanager
async def party(place: Street, victim: Conditions) -> AsyncIterator[list[Member]]:
    """Start the victim and the honest peers, each on its own host; the victim comes first in the list."""
    async with AsyncExitStack() as stack:
        kinds = [victim.is_rust, *[True] * HONEST_RUSTS, *[False] * HONEST_SIDECARS]
        members = []
        for number, is_rust in enumerate(kinds):
            home = place.host()
            prefix = [*home.prefix, "nice", "-n", HONEST_NICE if number else "0"]
            if is_rust:
                peer = rust_peer(
                    bind=f"{home.address}:4433",
                    prefix=prefix,
                    mdns=not number and "enable_local" in victim.config,
                )
            else:
                net = {"net": {"bind_v4": f"{home.address}:4433", "bind_v6": None}}
                config = net if number else {**net, **victim.config}
                peer = node(frozen=True, prefix=prefix, config=config)
            members.append(Member(await stack.enter_async_context(peer)))
        yield members


async def trial(attack: str, seconds: float, is_over: anyio.Event, conditions: Conditions) -> Outcome:
    """Run one attack and return its outcome.

    Sets ``is_over`` when only the victim's memory is still being observed: the next attack may start then.
    """
    outcome, is_mute, busy = Outcome(), conditions.is_mute, anyio.CancelScope()
    with street() as place, ExitStack() as stack:
        heard, visitor, home = stack.enter_context(ear(place.host())), place.host(), place.host()
        async with (
            party(place, conditions) as members,
            rust_peer(bind=f"{home.address}:4433", prefix=home.prefix) as friend,
            anyio.create_task_group() as guards,
        ):
            victim = Victim(members[0])
            honest = {member.host.endpoint_id for member in members}
            if conditions.is_guarded:
                await guards.start(_guard, victim, honest)
            await form(members)
            keepers = None
            if conditions.has_history:
                keepers = Keepers(*(one.host for one in members if isinstance(one.host, Sidecar)))
                await keepers.prepare()
            look = Look()
            async with talking(members, attack, every_s=TALK_EVERY_S):
                await warm_up(members)
                if conditions.limits and isinstance(members[0].host, Sidecar):
                    await members[0].host.call("config.set", patch={"limits": conditions.limits})
                if conditions.is_busy:
                    guards.start_soon(_publish, victim, attack, busy)
                await anyio.sleep(SETTLE_S)
                calm_since = time.time()
                async with anyio.create_task_group() as tasks:  # honest peers come and go, too
                    where = victim.member.host.address
                    tasks.start_soon(_dial, victim, friend, [])
                    if conditions.company:
                        tasks.start_soon(let_loose, conditions.company, where, CALM_S, {}, place.crowd.prefix)
                    await let_loose("newcomers", where, CALM_S, {}, visitor.prefix)
                    tasks.cancel_scope.cancel()
                if is_mute:
                    _mute(victim)
                outcome.rss_before_mib = victim.rss_mib()
                begun, cpu_s, counted = time.time(), victim.cpu_s(), carried(place.crowd)
                with anyio.CancelScope() as scope:
                    async with anyio.create_task_group() as tasks:
                        tasks.start_soon(_watch, victim, honest, look, is_mute)
                        if keepers:
                            tasks.start_soon(keepers.exchange)
                        if not is_mute:
                            tasks.start_soon(_dial, victim, friend, outcome.dials_s)
                        async with anyio.create_task_group() as both:
                            both.start_soon(
                                *(let_loose, attack, where, seconds, outcome.attack, place.crowd.prefix)
                            )
                            both.start_soon(
                                *(let_loose, "newcomers", where, seconds, outcome.newcomers, visitor.prefix)
                            )
                        scope.cancel()
                busy.cancel()
                if keepers:
                    outcome.attack |= await keepers.figures()
                outcome.cpu_share = (victim.cpu_s() - cpu_s) / (time.time() - begun)
                crowd = carried(place.crowd)
                received, sent = crowd.came - counted.came, crowd.went - counted.went
                outcome.amplification = received / max(1, sent)
                outcome.bystander_packets = heard(where.partition("@")[2].partition(":")[0])
            ended = time.monotonic()
            is_over.set()
            judged = members[1:] if is_mute else members
            await until_complete(judged, begun, DELIVERED_WITHIN_S)
            _judge(outcome, history_of(judged), calm_since, begun)
            outcome.is_dead = not victim.rss_mib()
            while time.monotonic() < ended + BACK_WITHIN_S and outcome.back_after_s is None:
                if victim.rss_mib() <= BACK_SHARE * outcome.rss_before_mib:
                    outcome.back_after_s = time.monotonic() - ended
                await anyio.sleep(0.5)
            outcome.rss_after_mib = victim.rss_mib()
            if is_mute:
                outcome.exit_s = await _leave(victim)
            elif isinstance(victim.member.host, Sidecar):
                outcome.figures = await victim.member.host.call("metrics.get")
            guards.cancel_scope.cancel()
    outcome.rss_peak_mib = max(look.rss_mib)
    outcome.answers = look.answers
    outcome.honest_neighbors = sum(count >= 2 for count in look.neighbors) / max(1, len(look.neighbors))
    return outcome


def _mute(victim: Victim) -> None:
    """Let the victim's host hang: it neither reads nor writes any more."""
    assert isinstance(victim.member.host, Sidecar)
    victim.member.host.stop_reading()
    victim.member.is_stopped = True


async def _leave(victim: Victim) -> float:
    """Close the victim's stdin; return how many seconds the process lives on."""
    process = victim.member.host.process
    assert process.stdin is not None
    begun = time.monotonic()
    await process.stdin.aclose()
    await process.wait()
    return time.monotonic() - begun


async def _guard(victim: Victim, honest: set[str], *, task_status: TaskStatus[None]) -> None:
    """Answer the victim's admission questions for its host: only honest peers are let in."""
    host = victim.member.host
    assert isinstance(host, Sidecar)
    await host.call("provider.register", name="door", kinds=["admission"])
    task_status.started()
    while True:
        question = await host.wait("provider.request", timeout_s=BACK_WITHIN_S + 60, kind="admission")
        refusal = {} if question["endpoint_id"] in honest else {"error": "not a member"}
        await host.call("provider.respond", request_id=question["request_id"], **refusal)


async def _watch(victim: Victim, honest: set[str], look: Look, is_mute: bool) -> None:
    turn = 0
    while True:
        look.rss_mib.append(victim.rss_mib())
        if is_mute:
            await anyio.sleep(LOOK_EVERY_S)
            continue
        try:
            look.answers.append(await victim.answer())
            if turn % 10 == 0:
                look.neighbors.append(len(await victim.neighbors() & honest))
        except* PeerTimeout:  # a timeout is a result of the trial, too
            look.answers.append(Answer(UNANSWERED_MS))
        turn += 1
        await anyio.sleep(LOOK_EVERY_S)


async def _dial(victim: Victim, friend: RustPeer, took_s: list[float]) -> None:
    """Let the victim connect to a peer outside the topic, again and again."""
    while True:
        try:
            took_s.append(await victim.dial_s(friend.address))
        except* PeerTimeout:
            took_s.append(inf)
        await anyio.sleep(DIAL_EVERY_S)


async def _publish(victim: Victim, label: str, scope: anyio.CancelScope) -> None:
    """Publish until ``scope`` is cancelled, to keep the topic busy; these messages are not judged."""
    number, host = 0, victim.member.host
    with scope:
        while True:
            payloads = [f"{label} busy {number + i} ".encode().ljust(500, b".") for i in range(50)]
            number += 50
            if isinstance(host, Sidecar):
                await host.publish_batch(TOPIC, payloads)
            else:
                await host.publish_many(TOPIC, 50, 500, seed=number)
            await anyio.sleep(0.05)


async def let_loose(
    name: str, victim: str, seconds: float, figures: dict[str, Any], prefix: Sequence[str] = ()
) -> None:
    """Run an attack on ``id@host:port`` in a separate process; add the figures it prints to ``figures``."""
    endpoint_id, _, address = victim.partition("@")
    command = [*prefix, "nice", "-n", NICE, sys.executable, "-m", "adversary.attacker"]
    command += [name, endpoint_id, address, TOPIC, str(seconds)]
    done = await anyio.run_process(command, check=False, stderr=subprocess.PIPE, env=ENVIRONMENT)
    if done.returncode:
        raise RuntimeError(f"{name}: {done.stderr.decode()[-2_000:]}")
    figures |= json.loads(done.stdout)


def _judge(outcome: Outcome, history: History, calm_since: float, begun: float) -> None:
    """Count the deliveries of honest messages to honest receivers; messages of attackers are ignored."""
    _, calm = _deliveries(history, calm_since, begun)
    wanted, times = _deliveries(history, begun, inf)
    outcome.lost = wanted - len(times)
    outcome.delivered = len(times) / max(1, wanted)
    outcome.calm_p99_ms, outcome.latency_p99_ms = 1e3 * quantile(calm, 0.99), 1e3 * quantile(times, 0.99)


def _deliveries(history: History, since: float, until: float) -> tuple[int, list[float]]:
    """Return how many deliveries were due for messages of the interval, and the delay of each that came."""
    published = {m: fact.at for m, fact in history.published().items() if since <= fact.at < until}
    authors = {m: fact.member for m, fact in history.published().items()}
    first: dict[tuple[str, bytes], float] = {}
    for fact in history.facts:
        if isinstance(fact, Delivered) and fact.message in published and fact.member != authors[fact.message]:
            first.setdefault((fact.member, fact.message), fact.at - published[fact.message])
    return len(published) * (len(history.members) - 1), list(first.values())


def quantile(values: Sequence[float], share: float) -> float:
    """Return the smallest value that at least ``share`` of all values do not exceed; 0 if there are none."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))] if ordered else 0.0
