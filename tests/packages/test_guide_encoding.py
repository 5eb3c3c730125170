"""The Python guide and the example host carry any text, even where stdio has a legacy code page."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Timer

import pytest

from install.guides import apps
from packages.install_on_windows import LOOPBACK
from peers.sidecar import DEADLINE_S, ROOT, command

TEXT = "こんにちは 👋"
GUIDE = ROOT / "packages/python/README.md"
APPS = [*apps(GUIDE).values()]


@contextmanager
def running(*line: str, **env: str) -> Iterator[subprocess.Popen[str]]:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with subprocess.Popen(line, env=os.environ | env, **pipes) as process:
        watchdog = Timer(4 * DEADLINE_S, process.kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()
            process.kill()


def read_after(process: subprocess.Popen[str], marker: str) -> str:
    return next(line for line in process.stdout if line.startswith(marker)).removeprefix(marker).strip()


@pytest.mark.long
@pytest.mark.parametrize("code", APPS, ids=["blocking", "async"])
def test_the_guide_and_the_example_host_exchange_japanese_and_emoji(code: str) -> None:
    (program,) = command(frozen=True)
    with running(program, "serve", "dht", **LOOPBACK) as dht:
        env = {
            **LOOPBACK,
            "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": json.loads(dht.stdout.readline())["addresses"][0],
            "KUKURI_SIDECAR_BIN": program,
            "PYTHONPATH": str(GUIDE.parent),
            "PYTHONIOENCODING": "cp1252",
        }
        script = str(ROOT / "host-example/python/host.py")
        with (
            running(sys.executable, script, "ten minutes with kukuri", **env) as host,
            running(sys.executable, "-c", code, **env) as app,
        ):
            assert read_after(host, "< ").removesuffix('"').endswith(TEXT)  # A room sends text as JSON.
            print(TEXT, file=host.stdin, flush=True)
            assert read_after(app, "heard: ") == TEXT
