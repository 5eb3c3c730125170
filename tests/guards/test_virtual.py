"""The mark ``virtual``: which tests it makes, that a seed fixes their run, and what they may not use."""

import os
import socket
import subprocess
import sys
import threading
from contextlib import suppress

import anyio
import pytest

from e2e.hosts import meet, new_topic, nodes
from kits.virtual_twins import REAL_BY
from peers.launcher import ROOT
from peers.sidecar import node
from sim.town.processes import run_test

SAMPLE = """
import pytest
from kits.virtual_twins import pytest_pycollect_makeitem

@pytest.mark.virtual
@pytest.mark.parametrize("case", [1, pytest.param(2, marks=pytest.mark.long)])
async def test_it(case): ...

@pytest.fixture
def seed(): ...

def pytest_collection_finish(session):
    print("\\nITEMS", *(item.name + "+" * bool(item.get_closest_marker("long")) for item in session.items))
"""


@pytest.mark.skipif(os.name == "nt", reason="no test has a twin on Windows")
@pytest.mark.parametrize(
    ("variable", "items"),
    [
        ("UNRELATED", "test_it[1-virtual] test_it[1]+ test_it[2]+"),
        *((variable, "test_it[1] test_it[2]+") for variable in REAL_BY),
    ],
)
def test_a_twin_takes_the_place_of_a_test_unless_real_processes_are_asked_for(
    variable, items, tmp_path, monkeypatch
):
    for name in ("conftest.py", "test_sample.py"):
        (tmp_path / name).write_text(SAMPLE)
    for name in REAL_BY:
        monkeypatch.delenv(name, raising=False)
    for name, value in {
        variable: 1,
        "PYTHONPATH": ROOT / "tests",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": 1,
    }.items():
        monkeypatch.setenv(name, str(value))
    line = [sys.executable, "-m", "pytest", "--collect-only", "-q"]
    assert f"ITEMS {items}\n" in subprocess.run(line, cwd=tmp_path, capture_output=True, text=True).stdout


@pytest.fixture
def from_source(monkeypatch):
    monkeypatch.delenv("KUKURI_SIDECAR_BIN", raising=False)


@pytest.mark.usefixtures("from_source")
def test_a_seed_fixes_every_key_topic_and_time(seed):
    runs = []

    async def talk():
        async with nodes(2) as (one, other):
            await meet(topic := new_topic(), one, other)
            await one.publish(topic, b"hello")
            await other.wait("topic.message")
            runs.append((one.events[:], other.events[:]))

    for each in (seed, seed, seed + 1):
        run_test(talk, each)
    assert runs[0] == runs[1] != runs[2]


async def bind(host):
    socket.socket().bind(("127.0.0.1", 0))


async def kill(host):
    host.process.kill()


async def start_thread(host):
    threading.Thread(target=int).start()


async def start_program(host):
    await anyio.run_process([sys.executable, "-V"])


async def log_more(host):
    await host.call("config.set", patch={"log": {"level": "debug"}})


async def use_relay(host):
    async with node(config={"relay": {"urls": ["http://127.0.0.1:1"]}}):
        await anyio.sleep(5)


@pytest.mark.usefixtures("from_source")
@pytest.mark.parametrize(
    ("action", "need"),
    [
        (bind, "a socket"),
        (kill, "a kill"),
        (start_thread, "a thread"),
        (start_program, "another program"),
        (log_more, "a log level"),
        (use_relay, "a relay"),
    ],
)
def test_a_need_of_the_real_system_is_named_even_if_its_error_is_ignored(action, need, seed):
    async def test():
        async with node() as host:
            with suppress(Exception):
                await action(host)

    with pytest.raises(pytest.fail.Exception, match=f"needs the real system for {need}"):
        run_test(test, seed)


def test_a_hang_ends(seed):
    with pytest.raises(ExceptionGroup) as caught:
        run_test(anyio.sleep_forever, seed)
    assert caught.group_contains(TimeoutError, match="virtual seconds")
