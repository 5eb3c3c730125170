"""What app developers install, in empty projects without this repository, running the code of their pages."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from kits.packed import packed
from peers.sidecar import ROOT, command

pytestmark = pytest.mark.long

GONE_S = 10  # 1.5 s by contract, on a quiet machine


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return packed(tmp_path_factory)


@pytest.fixture(scope="module")
def bare(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """An environment that leads to nothing of ours."""
    return {"PATH": os.environ["PATH"], "HOME": str(tmp_path_factory.mktemp("home"))}


@pytest.fixture(scope="module")
def node_app(packages: Path, bare: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    project = tmp_path_factory.mktemp("node-app")
    options = ["--offline", "--no-audit", "--no-fund", "--loglevel=error"]
    archives = sorted(map(str, packages.glob("kukuri-sidecar-*.tgz")))
    subprocess.run(["npm", "install", *options, *archives], cwd=project, env=bare, check=True)
    (project / "app.mjs").write_text(page("node", "js"))
    return ["node", str(project / "app.mjs")]


@pytest.fixture(scope="module")
def python_app(packages: Path, bare: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    project = tmp_path_factory.mktemp("python-app")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", project / "venv"], check=True)
    python = str(project / "venv" / "bin" / "python")
    (wheel,) = packages.glob("*.whl")
    pip = [sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check"]
    subprocess.run([*pip, "install", "--quiet", "--no-index", wheel], env=bare, check=True)
    (project / "app.py").write_text(page("python", "python"))
    return [python, str(project / "app.py")]


@pytest.fixture
def network(bare: dict[str, str]) -> Iterator[dict[str, str]]:
    """The environment of an app that has this machine for its world, with a DHT in it."""
    local = {
        "KUKURI_SIDECAR_NET__BIND_V4": "127.0.0.1:0",
        "KUKURI_SIDECAR_NET__BIND_V6": "null",
        "KUKURI_SIDECAR_ENABLE_DNS": "false",
        "KUKURI_SIDECAR_ENABLE_LOCAL": "false",
        "KUKURI_SIDECAR_ENABLE_PKARR": "false",
    }
    serve = [*command(frozen=True), "serve", "dht"]
    with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as dht:
        assert dht.stdout is not None
        (address,) = json.loads(dht.stdout.readline())["addresses"]
        yield {**bare, **local, "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": address}
        dht.terminate()


def page(package: str, language: str) -> str:
    """The program on the ten-minute page."""
    text = (ROOT / "packages" / package / "README.md").read_text()
    found = re.search(rf"`app\.\w+`:\n\n```{language}\n(.*?)```", text, re.DOTALL)
    assert found is not None
    return found[1]


@pytest.mark.needs("proc")
def test_the_pages_programs_hear_each_other_and_leave_nothing_behind(
    node_app: list[str], python_app: list[str], network: dict[str, str]
) -> None:
    """Ada runs Node's, Ben Python's; they share nothing but the topic's name. Then both are killed."""
    with ExitStack() as stack:
        apps = [
            stack.enter_context(
                subprocess.Popen([*app, text], env=network, stdout=subprocess.PIPE, text=True)
            )
            for app, text in ((node_app, "Grüße von Ada"), (python_app, "hello from Ben"))
        ]
        try:
            for app, text in zip(apps, ("hello from Ben", "Grüße von Ada"), strict=True):
                assert app.stdout is not None
                heard = next((line for line in app.stdout if line.startswith("heard: ")), None)
                assert heard == f"heard: {text}\n"
            sidecars = [pid for app in apps for pid in children(app.pid)]
            assert len(sidecars) == 2
        finally:
            for app in apps:
                app.kill()
    deadline = time.monotonic() + GONE_S
    while left := [pid for pid in sidecars if Path(f"/proc/{pid}").exists()]:
        assert time.monotonic() < deadline, f"{left} outlived their hosts"
        time.sleep(0.02)


def children(pid: int) -> list[int]:
    return [
        int(child)
        for task in Path(f"/proc/{pid}/task").iterdir()
        for child in (task / "children").read_text().split()
    ]


def test_both_bring_the_command(node_app: list[str], python_app: list[str], bare: dict[str, str]) -> None:
    from kukuri_sidecar import __version__

    commands = [Path(node_app[1]).parent / "node_modules" / ".bin", Path(python_app[0]).parent]
    for folder in commands:
        said = subprocess.check_output([folder / "kukuri-sidecar", "--version"], env=bare, text=True)
        assert said == f"kukuri-sidecar {__version__}\n"


@pytest.fixture(scope="module")
def shims(
    packages: Path, bare: dict[str, str], python_app: list[str], tmp_path_factory: pytest.TempPathFactory
) -> list[Path]:
    """The folders of npm's and pip's own commands; npm's client has come without the program."""
    project = tmp_path_factory.mktemp("no-program")
    install = [
        "npm",
        "install",
        "--omit=optional",
        "--offline",
        "--no-audit",
        "--no-fund",
        "--loglevel=error",
    ]
    (client,) = packages.glob("kukuri-sidecar-[0-9]*.tgz")
    subprocess.run([*install, client], cwd=project, env=bare, check=True)
    return [project / "node_modules" / ".bin", Path(python_app[0]).parent]


def run(arguments: list[str | Path], env: dict[str, str]) -> subprocess.CompletedProcess[str]:
    """Run it to its end, which a command that starts itself never reaches."""
    pipe = subprocess.PIPE
    with subprocess.Popen(
        arguments, env=env, stdout=pipe, stderr=pipe, text=True, process_group=0
    ) as process:
        try:
            output = process.communicate(timeout=20)
            return subprocess.CompletedProcess(arguments, process.returncode, *output)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


FIND = "from kukuri_client import find_sidecar; print(find_sidecar())"


def test_no_client_takes_a_command_of_npm_or_pip_for_the_program(
    shims: list[Path], bare: dict[str, str]
) -> None:
    from kukuri_sidecar import __version__

    (program,) = command(frozen=True)
    path = os.pathsep.join([*map(str, shims), bare["PATH"]])
    env = {**bare, "PATH": path, "PYTHONPATH": str(ROOT / "packages" / "python")}
    npm_command = shims[0] / "kukuri-sidecar"
    (of_wheel,) = shims[1].parent.glob("lib/*/site-packages/kukuri_client/sidecar/kukuri-sidecar")
    assert run([sys.executable, "-c", FIND], env).stdout == f"{of_wheel}\n"
    without_pip = {**env, "PATH": str(shims[0])}
    for alone in (run([npm_command, "--version"], env), run([sys.executable, "-c", FIND], without_pip)):
        assert (alone.returncode, alone.stdout) == (1, "")
        assert "the program itself" in alone.stderr

    named = run([npm_command, "--version"], {**env, "KUKURI_SIDECAR_BIN": str(npm_command)})
    assert (named.returncode, named.stdout) == (1, "")

    env["PATH"] += os.pathsep + str(Path(program).parent)
    assert run([npm_command, "--version"], env).stdout == f"kukuri-sidecar {__version__}\n"
    without_pip["PATH"] += os.pathsep + str(Path(program).parent)
    assert run([sys.executable, "-c", FIND], without_pip).stdout == f"{program}\n"


def test_without_its_program_each_says_what_to_do(bare: dict[str, str], tmp_path: Path) -> None:
    """As after `npm install --omit=optional`, or with the client's sources alone."""
    alone = {**bare, "PATH": str(tmp_path), "PYTHONPATH": str(ROOT / "packages" / "python")}
    client = ROOT / "packages" / "node" / "command.mjs"
    node = subprocess.check_output(["node", "-p", "process.execPath"], text=True).strip()
    for program, advice in (
        ([node, client], "npm install ../kukuri-sidecar/dist/npm-packages/"),
        ([sys.executable, "-c", FIND], "dist/packages/*.whl"),
        ([sys.executable, "-c", "from kukuri_client.find import main; main()"], "dist/packages/*.whl"),
    ):
        done = run(program, alone)
        assert done.returncode == 1
        assert advice in done.stderr
