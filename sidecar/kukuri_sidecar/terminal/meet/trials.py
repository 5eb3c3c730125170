"""Runs all trials side by side, and then the checks of the network, which also explain failed trials."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import TypeVar

from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.meet.causes import checks_for, explained
from kukuri_sidecar.terminal.meet.coverage import coverage_rows
from kukuri_sidecar.terminal.meet.dialling import dial
from kukuri_sidecar.terminal.meet.finding import by_id, by_name
from kukuri_sidecar.terminal.meet.nodes import POLL_S, Node, Pair, processes
from kukuri_sidecar.terminal.meet.plan import CHECKS, PAIRS, Plan
from kukuri_sidecar.terminal.meet.rows import TRIALS, Row

T = TypeVar("T")


def run_trials(plan: Plan, patience_s: float, on_row: Callable[[Row], None]) -> list[Row]:
    """Return all rows in display order. ``on_row`` gets each as soon as it is known, without its cause."""
    rows = {id_: Row(id_, "skipped", why) for id_, why in plan.skipped.items()}
    for row in rows.values():
        on_row(row)
    # The processes end first, which also ends the threads that wait for them.
    with ThreadPoolExecutor(2 * len(PAIRS)) as threads:
        with processes() as make:
            pairs = {}
            for name in filter(plan.rows_of, PAIRS):
                news = threading.Condition()
                sought, seeker = (make(config, news) for config in plan.layers_of(name))
                pairs[name] = Pair(sought, seeker, news, patience_s)
            # No clock runs before all have started, as loading them keeps the processor busy.
            nodes = [node for pair in pairs.values() for node in (pair.sought, pair.seeker)]
            list(_results(threads.submit(node.start) for node in nodes))
            work = [(pair, id_) for name, pair in pairs.items() for id_ in plan.rows_of(name)]
            for row in _results(threads.submit(_try, plan, *one) for one in work):
                rows[row.id] = row
                on_row(row)
        results: list[Json] = []
        own = [id_ for id_ in CHECKS if id_ not in plan.skipped_checks]
        if checks := list(dict.fromkeys([*own, *checks_for(list(rows.values()))])):
            with processes() as make:
                node = make(plan.layer_for_checks(), threading.Condition())
                (results,) = _results([threads.submit(_check, node, checks)])
    trials = [explained(rows[id_], results) for id_ in TRIALS]
    further = coverage_rows(plan, trials, results)
    for row in further:
        on_row(row)
    return trials + further


def _try(plan: Plan, pair: Pair, id_: str) -> Row:
    source, _, way = id_.partition(".")
    if source == "dial":
        return dial(pair, way)
    return by_id(pair, source) if way == "id" else by_name(pair, source, plan.schemes_of(source))


def _check(node: Node, checks: list[str]) -> list[Json]:
    node.start()
    results: list[Json] = node.host.call("diagnostics.run", checks=checks)["results"]
    return results


def _results(futures: Iterable[Future[T]]) -> Iterator[T]:
    waiting = list(futures)
    while waiting:
        done = wait(waiting, POLL_S, FIRST_COMPLETED).done  # On Windows, Ctrl-C does not interrupt a wait.
        yield from (one.result() for one in waiting if one in done)
        waiting = [one for one in waiting if one not in done]
