"""How the blocking client writes to the sidecar's stdin, on real pipes."""

import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from kukuri_client.outbox import Outbox


@pytest.fixture
def pipe():
    reading, writing = os.pipe()
    with open(reading, "rb") as reader, open(writing, "wb") as writer:
        yield reader, Outbox(writer)


@pytest.mark.skipif(sys.platform == "win32", reason="there the thread writes every line")
def test_a_small_line_needs_no_thread(pipe):
    reader, outbox = pipe
    os.set_blocking(reader.fileno(), False)
    outbox.put(b"ping\n")
    assert reader.read() == b"ping\n"


def test_no_caller_waits_for_a_full_pipe_and_no_line_overtakes_another(pipe):
    reader, outbox = pipe
    lines = [b"%d\n" % at for at in range(30_000)] + [b"x" * 100_000 + b"\n", b"last\n"]
    for line in lines[:-1]:
        outbox.put(line)
    assert reader.readline() == lines[0]  # This makes room for the last line.
    outbox.put(lines[-1])
    outbox.put(None)
    outbox.put(b"after the end\n")
    threading.Thread(target=outbox.serve).start()
    assert reader.readlines() == lines[1:]


def test_small_lines_of_one_thread_never_land_inside_the_large_ones_of_another(pipe):
    reader, outbox = pipe
    series = [[b"%d %b\n" % (at, b"x" * size) for at in range(200)] for size in (1, 20_000)]
    with ThreadPoolExecutor(4) as threads:
        threads.submit(outbox.serve)
        read = threads.submit(reader.readlines)
        list(threads.map(lambda lines: [outbox.put(line) for line in lines], series))
        outbox.put(None)
        assert sorted(read.result(), key=lambda line: len(line) > 100) == series[0] + series[1]


def test_a_broken_pipe_fails_no_caller(pipe):
    reader, outbox = pipe
    reader.close()
    outbox.put(b"ping\n")
    outbox.put(None)
    outbox.serve()
    outbox.put(b"ping\n")
