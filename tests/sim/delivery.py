"""`make sim-delivery`: is the delivery contract kept, whatever a seed lets go wrong?

python -m sim.delivery --seeds 1000 [--first 0] [--workers 2] [--private]
python -m sim.delivery --seed 7 -v    # with its plan and what each host saw when
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from random import Random
from unittest.mock import patch

import anyio
from trio._core import _run as trio_run
from trio.testing import MockClock

from sim.delivery_plan import draw
from sim.delivery_run import Run
from sim.history_judge import judge_histories
from sim.judge import Verdict, judge, spans

SHOWN_FAULTS = 6


def simulate(seed: int, *, is_verbose: bool = False, is_private: bool = False) -> Verdict:
    """Play and judge one seed. An exception of the program is a fault like any other."""

    async def inline(function, *arguments, **_):
        return function(*arguments)  # the virtual clock would outrun a thread

    plan = draw(seed)
    with (
        tempfile.TemporaryDirectory() as folder,
        patch("anyio.to_thread.run_sync", inline),
        patch.object(trio_run, "_ALLOW_DETERMINISTIC_SCHEDULING", True),
        patch.object(trio_run, "_r", Random(seed)),
    ):
        run = Run(plan, Random(f"run {seed}"), Path(folder), is_private=is_private)
        try:
            anyio.run(run.play, backend="trio", backend_options={"clock": MockClock(autojump_threshold=0)})
        except Exception as error:
            while isinstance(error, ExceptionGroup):
                error = error.exceptions[0]
            verdict = Verdict(["crash: " + "".join(traceback.format_exception(error, limit=-6))], Counter())
        else:
            verdict = judge(run.hosts, is_mild=plan.is_mild)
            if plan.has_history:
                verdict.faults += judge_histories(run.hosts)
            if plan.is_mild:
                verdict.faults += [f"not accepted: {talk}" for talk in run.unsaid]
    if is_verbose:
        print(plan, *plan.talks, *plan.faults, *plan.retractions, *plan.absences, sep="\n")
        for at, text in sorted([*run.story, *timeline(run)], key=lambda line: line[0]):
            print(f"{at:8.3f}  {text}")
    return verdict


def timeline(run: Run) -> Iterator[tuple[float, str]]:
    """Yield what hosts did and saw; alike messages of one second share a line."""
    names = {host.endpoint_id: host.name.rstrip("'") for host in run.hosts}
    yield 0, ", ".join(f"{name} is {endpoint_id[:10]}" for endpoint_id, name in names.items())
    lines: dict[tuple[int, str], tuple[float, list[int]]] = {}
    labels: dict[str, tuple[str, int]] = {}

    def add(at: float, text: str, seq: int) -> None:
        lines.setdefault((int(at), text), (at, []))[1].append(seq)

    for host in run.hosts:
        for keep in (True, False):
            for seq, one in enumerate((one for one in host.sent if one.keep == keep), 1):
                labels[one.message_id] = host.name + ("" if keep else " (keep: false)"), seq
                add(one.at, f"{labels[one.message_id][0]} publishes", seq)
    for host in run.hosts:
        for at, event in host.events:
            kind = event["type"]
            session, seq = labels.get(event.get("message_id"), ("?", 0))
            if kind == "topic.message":
                add(at, f"{host.name} hears {'late ' * event['late']}from {session}", seq)
            elif kind == "topic.entry":
                add(
                    at,
                    f"{host.name}'s cursor gives {'late ' * event['late']}{event['kind']} of {session}",
                    seq,
                )
            elif kind == "topic.retracted":
                add(at, f"{host.name} learns of the retraction of {session}", seq)
            elif kind in ("topic.published", "topic.restored"):
                add(at, f"{session} {event.get('state', 'restored')}", seq)
            elif kind not in ("topic.state", "peer.state", "topic.syncing"):
                fields = {key: value for key, value in event.items() if key not in ("type", "topic_id")}
                words = [f"{key}={names.get(str(value), value)}" for key, value in fields.items()]
                yield at, f"{host.name} {kind} {' '.join(words)}"
    for (_, text), (at, seqs) in lines.items():
        yield at, f"{text} {spans(seqs)}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--seed", type=int, help="only this one")
    parser.add_argument("--private", action="store_true", help="in a private topic")
    parser.add_argument("-v", "--verbose", action="store_true")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds) if options.seed is None else [options.seed]
    counts = {"mild": Counter(), "severe": Counter()}
    failed, kinds, began = [], Counter(), time.monotonic()
    with ProcessPoolExecutor(options.workers) as pool:
        each = pool.map if len(seeds) > 1 and options.workers > 1 else map
        for seed, verdict in zip(
            seeds,
            each(partial(simulate, is_verbose=options.verbose, is_private=options.private), seeds),
            strict=True,
        ):
            plan = draw(seed)
            counts["mild" if plan.is_mild else "severe"] += verdict.counts
            if verdict.faults:
                failed.append(seed)
                kinds.update({fault.partition(":")[0] for fault in verdict.faults})
                print(f"seed {seed}: {len(verdict.faults)} faults in {plan}")
                shown = verdict.faults if options.verbose else verdict.faults[:SHOWN_FAULTS]
                print(*(f"    {fault}" for fault in shown), sep="\n", flush=True)
    for name, count in counts.items():
        if total := count.total():
            shares = [f"{count[key] / total:.2%} {key}" for key in ("heard", "gapped", "excused", "lost")]
            print(f"{name} faults: of {total} deliveries {', '.join(shares)}")
    print("excused: at the end, no member that had the message was connected with the one that lacked it")
    print(f"{len(failed)} of {len(seeds)} seeds failed in {time.monotonic() - began:.0f} s", *failed[:50])
    for kind, count in kinds.most_common():
        print(f"{count:5} with {kind}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
