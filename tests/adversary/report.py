"""`make adversary`: every attack on a frozen sidecar, and on a Rust node where that makes sense.

    python -m adversary.report [--only NAME...] [--seconds 20] [--victim sidecar]

Needs root, the frozen binary and the Rust peers. Attacks run one at a time; the memory of earlier victims is
observed while the next attack runs. Writes `.cache/adversary/figures.md`; exits with 1 when a sidecar misses
a criterion, as all of them are budgets.
"""

from __future__ import annotations

import argparse
import sys
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import anyio

from adversary import future_dates, strangers, suppliers
from adversary.arena import BACK_WITHIN_S, Conditions, Outcome, trial
from adversary.gang import PROOF_BITS
from adversary.histories import LIES
from adversary.keepers import MAX_KEPT, SAID
from adversary.members import CHAT_PER_S

FIGURES = Path(__file__).parents[2] / ".cache/adversary/figures.md"
SIDECAR, RUST = VICTIMS = ("sidecar", "Rust node")
MAX_RSS_MIB = 160.0  # resident memory of a sidecar under any attack
MAX_ANSWER_MS = 50.0  # p99.9 of a sidecar's response time under any attack
MAX_AMPLIFICATION = 3.0  # RFC 9000 section 8.1: bytes sent to an unvalidated address, per byte received
PATIENCE_S = 3.0  # longest handshake of an honest peer during an attack
MAX_SLOWER = 1.2  # the p99 of other peers may grow by 20 % during a flood ...
SLOWER_MS = 20.0  # ... or by this much: without delay on the links, 20 % would be only 1 ms
COLUMNS = (
    *("Threat", "Attack", "Victim", "Honest delivery, p99 before and during"),
    "Newcomers and own dials in 3 s",
    *(
        "RSS MiB before, most, back after or a minute later",
        "Answer p99.9",
        "Slowest answer",
        "Out/in",
        "CPU",
        "The attack's own figures",
        "Verdict",
    ),
)

NOTE = """\
Written by `make adversary`. RSS before is that of a victim which has heard 4,096 messages of honest peers:
any talk fills what it keeps for its host and for others, attack or not (`prelude.py`).
docs/robustness.md explains the times of the slowest answer, which are in ms."""

PLAIN = Conditions()
Check = Callable[[Outcome], str]
"""Returns a description of the problem, or an empty string."""


@dataclass(frozen=True)
class Row:
    """One threat, with its own criterion in addition to the common ones."""

    threat: str
    attack: str
    checks: Sequence[Check] = ()
    conditions: Conditions = PLAIN
    by_strangers: bool = False  # the attackers are not admitted: amplification is measured
    has_room: bool = True  # for new peers
    releases_memory: bool = True
    on_rust: bool = True


def grows_by(most_mib: float) -> Check:
    """Limit the memory growth that the attack causes."""
    return lambda o: (
        f"RSS +{o.rss_peak_mib - o.rss_before_mib:.0f} MiB, more than {most_mib:.0f}"
        if o.rss_peak_mib > o.rss_before_mib + most_mib
        else ""
    )


def keeps_neighbors(outcome: Outcome) -> str:
    """Require two honest neighbors at all times."""
    share = outcome.honest_neighbors
    return f"two honest neighbours only {share:.1%} of the time" if share < 0.999 else ""


def spares_the_bystander(outcome: Outcome) -> str:
    """Allow ten handshakes a minute to an address that unknown peers announce."""
    most = 10 * 8 * 2  # Each sends its hello of two packets at most 8 times.
    return f"{outcome.bystander_packets} packets to the bystander" if outcome.bystander_packets > most else ""


def leaves_in_time(outcome: Outcome) -> str:
    """Require the process to be gone two seconds after the end of stdin."""
    return f"gone {outcome.exit_s:.1f} s after EOF" if outcome.exit_s is None or outcome.exit_s > 2 else ""


def slows_nobody(outcome: Outcome) -> str:
    """Require that messages among other peers arrive about as fast as before."""
    before, during = outcome.calm_p99_ms, outcome.latency_p99_ms
    is_slower = during > max(MAX_SLOWER * before, before + SLOWER_MS)
    return f"p99 {during:.0f} ms, before it {before:.0f}" if is_slower else ""


def takes_at_most(places: int) -> Check:
    """Limit how many Sybils are in the pool at the same time."""
    return lambda o: (
        f"{o.attack['places']} places for Sybils, more than {places}"
        if float(o.attack["places"]) > places
        else ""
    )


def rejects_lies(outcome: Outcome) -> str:
    """Require a ban for each false history, no false message, and the whole history for honest peers."""
    figures = outcome.attack
    expected = {
        # A ban for `false_history` proves that the victim has read the answer.
        "banned": sum(int(figures[lie]) for lie in LIES),
        "false_delivered": 0,
        "kept": MAX_KEPT,
        "honest_fetched": len(SAID),
        "honest_served": len(SAID),
    }
    wrong = [f"{name} {figures[name]}, not {due}" for name, due in expected.items() if figures[name] != due]
    return "; ".join([*wrong, *(f"{lie} never sent" for lie in LIES if not figures[lie])])


DHT_SERVER = Conditions(config={"dht": {"bootstrap_nodes": [], "mode": "server"}})
ON_A_LINK = Conditions(config={"enable_local": True})
BOTH = Conditions(config={**DHT_SERVER.config, **ON_A_LINK.config})
CHAT = {"messages_per_s_per_peer": CHAT_PER_S}  # about 6,000 messages a second arrive
WITH_PROOF = Conditions(config={"admission": {"pow_bits": PROOF_BITS}})
WITH_HISTORY = Conditions(has_history=True)
ROWS = (
    Row("slots", "sybils", (keeps_neighbors,), has_room=False),
    # A pool of 50 counts as nearly full at 38. Sybils arrive 16 at a time, and evicting them takes a moment.
    Row("no proof", "sybils", (keeps_neighbors, takes_at_most(38 + 16)), WITH_PROOF, on_rust=False),
    Row(
        *("uninvited", "sybils", (keeps_neighbors, takes_at_most(32)), Conditions(is_guarded=True)),
        has_room=False,
        on_rust=False,
    ),
    Row("eclipse", "joiners", (keeps_neighbors,)),
    Row("forged addresses", "slander", (spares_the_bystander,)),
    Row("Initials", "initials", (grows_by(8),), by_strangers=True),
    Row("slow handshakes", "drips", (grows_by(8),)),
    Row("garbage", "garbage", (grows_by(8),), by_strangers=True),
    Row("reflection", "reflection", (), DHT_SERVER, by_strangers=True),
    Row("greed", "greed"),
    Row("holes", "holes", (grows_by(8),)),
    Row("streams", "streams", (grows_by(8),)),
    Row("deaf peers", "deaf", (slows_nobody,), Conditions(is_busy=True, company="silent")),
    Row("lengths", "lengths", (grows_by(8),)),
    Row("announcements", "announcements", (grows_by(20),)),
    Row("bombs", "bombs", (grows_by(8),), BOTH),
    Row(
        *("mute host", "shouts", (leaves_in_time,), Conditions(is_mute=True)),
        releases_memory=False,  # Its queue stays full.
        on_rust=False,
    ),
    Row("multicasts", "multicasts", (grows_by(8),), ON_A_LINK),
    Row("repeats", "repeats"),
    Row("false history", "histories", (rejects_lies, grows_by(8)), WITH_HISTORY, on_rust=False),
    Row("shouts", "shouts", (slows_nobody,), Conditions(limits=CHAT, company="talks")),
    Row(
        *("shouts at 1,000/s", "shouts", (grows_by(16),)),
        releases_memory=False,  # Python keeps each arena of 1 MiB in which one object still lives.
        on_rust=False,  # The default rate limit saturates this machine.
    ),
)


def problems(row: Row, outcome: Outcome) -> list[str]:
    """Return every criterion that the victim missed."""
    found = [check(outcome) for check in row.checks]
    if outcome.is_dead:
        found.append("it died")
    if outcome.lost:
        found.append(f"{outcome.lost} honest deliveries missing")
    if outcome.rss_peak_mib > MAX_RSS_MIB:
        found.append(f"RSS {outcome.rss_peak_mib:.0f} MiB")
    if outcome.back_after_s is None and row.releases_memory:
        found.append(f"memory not back after {BACK_WITHIN_S:.0f} s")
    if outcome.slowest and outcome.answer_p999_ms > MAX_ANSWER_MS:
        found.append(f"answers after {outcome.answer_p999_ms:.0f} ms ({outcome.slowest.cause})")
    if row.by_strangers and outcome.amplification > MAX_AMPLIFICATION:
        found.append(f"{outcome.amplification:.2f} times amplified")
    if any(took > PATIENCE_S for took in outcome.dials_s):
        found.append("own dials starve")
    if row.has_room and outcome.newcomers["in_3_s"] < 0.99 * outcome.newcomers["tried"]:
        found.append("newcomers kept out")
    return [text for text in found if text]


def late_answers(row: Row, outcome: Outcome, victim: str) -> list[str]:
    """Return a line for each of a sidecar's answers that took longer than the limit."""
    late = (one for one in outcome.answers if victim == SIDECAR and one.took_ms > MAX_ANSWER_MS)
    return [f"{row.threat}: late answer after {one}" for one in late]


def cells(row: Row, outcome: Outcome, victim: str, verdict: str) -> list[str]:
    """Return the cells of one table row."""
    back = (
        f"{outcome.back_after_s:.0f} s"
        if outcome.back_after_s is not None
        else f"{outcome.rss_after_mib:.0f}"
    )
    return [
        *(row.threat, row.attack, victim),
        f"{outcome.delivered:.2%}, {outcome.calm_p99_ms:.0f} and {outcome.latency_p99_ms:.0f} ms",
        f"{outcome.newcomers['in_3_s']:.0f} of {outcome.newcomers['tried']:.0f}, "
        f"{sum(took <= PATIENCE_S for took in outcome.dials_s)} of {len(outcome.dials_s)}",
        f"{outcome.rss_before_mib:.0f}, {outcome.rss_peak_mib:.0f}, {back}",
        f"{outcome.answer_p999_ms:.0f} ms",
        str(outcome.slowest or ""),
        f"{outcome.amplification:.2f}" if row.by_strangers else "",
        f"{outcome.cpu_share:.0%}",
        ", ".join(f"{name} {value}" for name, value in outcome.attack.items()),
        verdict,
    ]


def line(texts: Sequence[str]) -> str:
    """Return a table row in Markdown."""
    return f"| {' | '.join(texts)} |"


def write(new: dict[tuple[str, str], str]) -> None:
    """Replace the rows with the same threat and victim, and keep the others."""
    known = {}
    for text in FIGURES.read_text().splitlines() if FIGURES.exists() else []:
        threat, _, victim, *_ = (*text.removeprefix("| ").split(" | "), "", "")
        known[threat, victim] = text
    known |= new
    rows = [known[row.threat, victim] for row in ROWS for victim in VICTIMS if (row.threat, victim) in known]
    head = f"# What attacks do to a sidecar, and to a Rust node\n\n{NOTE}\n\n"
    FIGURES.parent.mkdir(parents=True, exist_ok=True)
    FIGURES.write_text(head + "\n".join([line(COLUMNS), "|---" * len(COLUMNS) + "|", *rows]) + "\n")


async def show(row: Row, victim: str, seconds: float, is_over: anyio.Event, failed: list[str]) -> None:
    """Run one attack, print and store its result; an error ends only this trial."""
    try:
        outcome = await trial(
            row.attack,
            seconds,
            is_over,
            replace(row.conditions, is_rust=victim == RUST),
        )
    except Exception:
        traceback.print_exc()
        failed.append(f"{row.threat}, {victim}: no result")
        return
    finally:
        is_over.set()
    wrong = problems(row, outcome)
    if wrong and victim == SIDECAR:
        failed.append(f"{row.threat}: {'; '.join(wrong)}")
    text = line(cells(row, outcome, victim, "; ".join(wrong) or "ok"))
    print(text, *late_answers(row, outcome, victim), sep="\n", flush=True)
    write({(row.threat, victim): text})


async def run(options: argparse.Namespace) -> list[str]:
    """Run the selected attacks; return the missed criteria."""
    failed: list[str] = []
    async with anyio.create_task_group() as tasks:
        for row in ROWS:
            if options.only and not any(part in f"{row.threat} {row.attack}" for part in options.only):
                continue
            for victim in [options.victim] if options.victim else VICTIMS:
                if row.on_rust or victim == SIDECAR:
                    is_over = anyio.Event()
                    tasks.start_soon(show, row, victim, options.seconds, is_over, failed)
                    await is_over.wait()
    if options.victim != RUST and any(part in future_dates.NAME for part in options.only or [""]):
        failed += await future_dates.show()
    if options.victim != RUST:
        failed += await strangers.show(options.only)
        failed += await suppliers.show(options.only)
    return failed


def main() -> int:
    """Read the arguments; return the exit code."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", nargs="*", default=[], help="parts of names")
    parser.add_argument("--seconds", type=float, default=10.0, help="how long each attack lasts")
    parser.add_argument("--victim", choices=VICTIMS, help="default: both")
    print(line(COLUMNS), "|---" * len(COLUMNS) + "|", sep="\n", flush=True)
    failed = anyio.run(run, parser.parse_args())
    print(*failed, sep="\n")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
