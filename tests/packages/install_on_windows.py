"""Install the Windows packages in empty projects of Python and Node; the programs of their pages talk.

    python tests/packages/install_on_windows.py dist/packages NODE.EXE NPM-CLI.JS

For a Python of Windows, which Wine runs as well: Wine 8 with Node 22, not 24, and with any system's npm.
"""

import ensurepip
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Timer

ROOT = Path(__file__).parents[2]
PATIENCE_S = 300  # Wine is slow on a busy machine
LOOPBACK = {
    "KUKURI_SIDECAR_NET__BIND_V4": "127.0.0.1:0",
    "KUKURI_SIDECAR_NET__BIND_V6": "null",
    "KUKURI_SIDECAR_ENABLE_DNS": "false",
    "KUKURI_SIDECAR_ENABLE_LOCAL": "false",
    "KUKURI_SIDECAR_ENABLE_PKARR": "false",
}
# Pipes of Windows for everything: Node cannot use those that Wine takes over from Linux.
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}


def main() -> None:
    packages, node, npm = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        folder = Path(name)
        scripts, alone, whole = folder / "python" / "Scripts", folder / "alone", folder / "whole"
        run(sys.executable, "-m", "venv", "--without-pip", folder / "python")
        (pip,) = Path(ensurepip.__file__).parent.glob("_bundled/pip-*.whl")
        run(scripts / "python.exe", pip / "pip", "install", "--no-index", *packages.glob("*-win_amd64.whl"))
        client = [*packages.glob("kukuri-sidecar-[0-9]*.tgz")]
        program = packages.glob("kukuri-sidecar-win32-*.tgz")
        options = ["--omit=optional", "--offline", "--no-audit", "--no-fund", "--prefix"]
        run(node, npm, "install", *options, alone, *client)
        run(node, npm, "install", *options, whole, *client, *program)

        try_commands(node, scripts, alone / "node_modules", whole / "node_modules")
        try_pages(node, scripts, whole)


def try_commands(node: Path, scripts: Path, alone: Path, whole: Path) -> None:
    """Each package brings the command. Without its program npm's takes neither itself nor pip's for that."""
    shims = [modules / ".bin" for modules in (alone, whole)]
    assert all((folder / "kukuri-sidecar.cmd").exists() for folder in shims)
    path = os.pathsep.join(map(str, (shims[0], scripts, os.environ["PATH"])))
    command = Path("kukuri-sidecar", "command.mjs")  # what npm's .cmd starts, which Wine cannot run
    assert "kukuri-sidecar 0." in run(scripts / "kukuri-sidecar.exe", "--version")
    assert "kukuri-sidecar 0." in run(node, whole / command, "--version")
    assert "the program itself" in run(node, alone / command, "--version", code=1, PATH=path)
    # The launcher of a complete install leads to its program, as after `npm install --global`.
    assert "kukuri-sidecar 0." in run(node, alone / command, "--version", PATH=f"{shims[1]};{path}")


def try_pages(node: Path, scripts: Path, project: Path) -> None:
    """Both run the program of their page; they share the topic's name and a DHT."""
    (project / "app.mjs").write_text(page("node", "js"), "utf-8")
    (project / "app.py").write_text(page("python", "python"), "utf-8")
    with start(scripts / "kukuri-sidecar.exe", "serve", "dht") as dht:
        (address,) = json.loads(find(dht, '{"addresses"'))["addresses"]
        network = {**LOOPBACK, "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": address}
        with (
            start(node, project / "app.mjs", "hello from Node", **network) as node_says,
            start(scripts / "python.exe", project / "app.py", "hello from Python", **network) as python_says,
        ):
            assert find(node_says, "heard:") == "heard: hello from Python"
            assert find(python_says, "heard:") == "heard: hello from Node"


def page(package: str, language: str) -> str:
    text = (ROOT / "packages" / package / "README.md").read_text("utf-8")
    return str(re.findall(rf"`app\.\w+`:\n\n```{language}\n(.*?)```", text, re.DOTALL)[0])


def run(*command: str | Path, code: int = 0, **env: str) -> str:
    """Give what it says until its end."""
    done = subprocess.run(command, env={**os.environ, **env}, text=True, timeout=PATIENCE_S, **PIPES)
    print(*command, f"\n{done.stdout}", flush=True)
    assert done.returncode == code, done.returncode
    return str(done.stdout)


@contextmanager
def start(*command: str | Path, **env: str) -> Iterator[Iterator[str]]:
    """Give what it says, line by line, for as long as we are patient."""
    with subprocess.Popen(command, env={**os.environ, **env}, text=True, **PIPES) as process:
        timer = Timer(PATIENCE_S, process.kill)
        timer.start()
        try:
            assert process.stdout is not None
            yield process.stdout
        finally:
            timer.cancel()
            process.kill()


def find(lines: Iterator[str], beginning: str) -> str:
    for line in lines:
        print(line, end="", flush=True)
        if line.startswith(beginning):
            return line.strip()
    raise AssertionError(f"it ended before {beginning!r}")


if __name__ == "__main__":
    main()
