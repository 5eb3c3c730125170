"""Requests to a running program: one at a time, and pipelined.

All programs run side by side and take turns, so that load affects all of them; `cat` is the lower bound. They
share one core with this process: on two cores the scheduler may have to wake a sleeping core, which takes 50
us, and the same program measured 15 us or 70 us.
"""

import os
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack

from host import INITIALIZE, PING, PIPE_BYTES, Host, Program, request
from rows import Row, median, quantile

LOADED_S = 2.0  # lazy imports after the first response are done by then
WARM_UP = 300
BLOCKS = 10
BURST_LINES = 100
PIPELINED_RUNS = 3
SIDECAR = "sidecar, ping"
LIBRARY = "sidecar, node.info"


def round_trips(
    sidecar: Program, references: Mapping[str, Program], *, count: int, pipelined: int
) -> Iterator[Row]:
    with ExitStack() as stack:
        cores = os.sched_getaffinity(0)
        os.sched_setaffinity(0, {min(cores)})
        stack.callback(os.sched_setaffinity, 0, cores)
        talks: dict[str, tuple[Host, bytes]] = {
            name: (stack.enter_context(Host(program)), program.line) for name, program in references.items()
        }
        node = stack.enter_context(Host(sidecar))
        node.call(INITIALIZE)
        talks[SIDECAR] = node, PING
        talks[LIBRARY] = node, request("node.info")
        time.sleep(LOADED_S)

        us: dict[str, list[float]] = {name: [] for name in talks}
        for host, line in talks.values():
            time_round_trips(host, line, WARM_UP)
        for _ in range(BLOCKS):
            for name, (host, line) in talks.items():
                us[name] += time_round_trips(host, line, count // BLOCKS)
        for name, sample in us.items():
            yield _row(name, sample)

        del talks[LIBRARY]  # it refuses more than 288 requests at once
        rates: dict[str, list[float]] = {name: [] for name in talks}
        for _ in range(PIPELINED_RUNS):
            for name, (host, line) in talks.items():
                rates[name].append(_pipelined(host, line, pipelined))
        for name, sample in rates.items():
            rate = median(sample)
            yield Row(f"pipelined: {name}", f"{rate:,.0f} requests/s", figures={"per_s": rate})


def time_round_trips(host: Host, line: bytes, count: int) -> list[float]:
    """Return the microseconds of each round trip."""
    write, read, clock = os.write, os.read, time.perf_counter_ns
    stdin, stdout = host.stdin, host.stdout
    out = []
    for _ in range(count):
        start = clock()
        write(stdin, line)
        answer = read(stdout, PIPE_BYTES)
        out.append((clock() - start) / 1000)
        if not answer.endswith(b"\n"):
            raise RuntimeError(f"half an answer: {answer!r}")
    return out


def _pipelined(host: Host, line: bytes, count: int) -> float:
    """Return the responses per second when requests are sent as fast as they are accepted."""
    chunk = line * BURST_LINES

    def feed() -> None:
        for _ in range(count // BURST_LINES):
            host.write(chunk)

    feeder = threading.Thread(target=feed)
    start = time.perf_counter()
    feeder.start()
    left = count
    while left > 0:
        left -= os.read(host.stdout, PIPE_BYTES).count(b"\n")
    feeder.join()
    return count / (time.perf_counter() - start)


def _row(name: str, us: list[float]) -> Row:
    p50, p99 = median(us), quantile(us, 0.99)
    value = f"p50 {p50:.1f}  p99 {p99:.0f} us"
    figures: dict[str, float | int | str | None] = {"p50_us": p50, "p99_us": p99, "n": len(us)}
    if name != SIDECAR:
        return Row(f"round trip: {name}", value, figures=figures)
    return Row(f"round trip: {name}", value, "<= 25 / 100 us, quiet", p50 <= 25 and p99 <= 100, figures)
