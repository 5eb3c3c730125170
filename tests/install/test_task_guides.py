"""Executes the JavaScript and Python of every page in docs/guides on real sidecars.

A page's blocks of one language make one program, together with its script `task_guides/PAGE.js.in` or
`PAGE.py.in`. In the script, a line `@block` stands for the page's next block, and `@skip REASON` leaves that
block out. `@again N` repeats the page's Nth block. Without such lines, all blocks come before the script. The
hosts in `task_guides` list the names that a program can use. A page that another test executes says
`<!-- tested by PATH -->`.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from threading import Timer

import pytest
from kukuri_client import TestNetwork

from install.guides import blocks
from install.projects import INSTALLERS, PATIENCE_S, TOOLS, EmptyProject
from peers import stand_ins
from peers.sidecar import ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs sh")

SCRIPTS = Path(__file__).with_name("task_guides")
PAGES = sorted((ROOT / "docs/guides").glob("*.md"))
FENCES = {"js": "js", "py": "python"}
HOSTS = {"js": ["node", str(SCRIPTS / "host.mjs")], "py": [sys.executable, str(SCRIPTS / "host.py")]}
MARK = re.compile(r"^@(?:block|(skip) .+)\n", re.MULTILINE)
AGAIN = re.compile(r"^@again (\d+)\n", re.MULTILINE)
CASES = [
    pytest.param(page, language, id=f"{page.stem}-{language}")
    for language in FENCES
    for page in PAGES
    if (SCRIPTS / f"{page.stem}.{language}.in").exists()
]
Run = Callable[[Path, str, str], str | None]


def program(page: Path, language: str) -> str:
    code = blocks(page, FENCES[language])
    script = (SCRIPTS / f"{page.stem}.{language}.in").read_text("utf-8")
    script = AGAIN.sub(lambda mark: code[int(mark[1]) - 1], script)
    if not MARK.search(script):
        script = "@block\n" * len(code) + script
    assert len(MARK.findall(script)) == len(code), "the script needs one mark for each block of the page"

    def fill(mark: re.Match[str]) -> str:
        block = code.pop(0)
        return "" if mark[1] else block

    return MARK.sub(fill, script)


@pytest.fixture(scope="module")
def stand_in() -> Iterator[str]:
    """Give the command, as JSON, that forks a sidecar. Real starts would double the pages' CPU time."""
    with stand_ins.served() as variables:
        yield variables["KUKURI_TEST_STAND_IN"]


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory, stand_in: str) -> Iterator[Run]:
    """Give a function that runs a page's code and returns its error. Pages share a host and its two nodes."""
    project = EmptyProject(tmp_path_factory.mktemp("guides") / "app")
    (project.folder / "node_modules").mkdir()
    (project.folder / "node_modules/kukuri-sidecar").symlink_to(ROOT / "packages/node")
    (project.folder / "node_modules/fractional-indexing").symlink_to(TOOLS / "fractional-indexing")
    sidecar = project.folder / "kukuri-sidecar"
    sidecar.write_text(f'#!/bin/sh\nexec {shlex.join(json.loads(stand_in))} "$@"\n')
    sidecar.chmod(0o755)
    project.prefer(project.folder)
    env = project.env | {
        "KUKURI_SIDECAR_BIN": str(sidecar),
        "KUKURI_TEST_STAND_IN": stand_in,
        "PYTHONPATH": os.pathsep.join(
            [f"{ROOT}/sidecar", f"{ROOT}/packages/python", f"{INSTALLERS}/fractional-indexing"]
        ),
        "PYTHONUTF8": "1",
    }
    hosts: dict[str, subprocess.Popen[str]] = {}

    def run_page(page: Path, language: str, code: str) -> str | None:
        folder = project.folder / f"{page.stem}-{language}"
        folder.mkdir()
        path = folder / {"js": "guide.mjs", "py": "guide.py"}[language]
        path.write_text(code, "utf-8")
        if language not in hosts:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
            command = [*HOSTS[language], json.dumps(network.config)]
            started = subprocess.Popen(command, env=env | {"HOME": str(folder / "home")}, **pipes)
            hosts[language] = stack.enter_context(started)
            stack.callback(started.kill)
        host = hosts[language]
        watchdog = Timer(PATIENCE_S, host.kill)
        watchdog.start()
        print(json.dumps([str(path), str(page)]), file=host.stdin, flush=True)
        error = json.loads(host.stdout.readline() or '"the host has died, or the page took too long"')
        watchdog.cancel()
        if error:
            hosts.pop(language).kill()  # A failed page may have left the nodes in any state.
        return error

    with TestNetwork([str(sidecar)], env=env) as network, ExitStack() as stack:
        env["KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES"] = network.config["dht"]["bootstrap_nodes"][0]
        yield run_page


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_no_code_is_left_without_a_test(page: Path) -> None:
    others = re.findall(r"<!-- tested by (\S+) -->", page.read_text("utf-8"))
    for name in others:
        assert page.stem in (ROOT / name).read_text("utf-8"), f"{name} does not name the page"
    for language, fence in FENCES.items():
        if blocks(page, fence) and not others:
            assert re.search(r"assert|until\(", program(page, language))


@pytest.mark.long
@pytest.mark.parametrize(("page", "language"), CASES)
def test_the_code_does_what_the_page_says(run: Run, page: Path, language: str) -> None:
    if error := run(page, language, program(page, language)):
        pytest.fail(error, pytrace=False)
