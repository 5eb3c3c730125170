"""Empty projects beside a clone of this repository, with a shell that stays offline."""

import json
import os
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from shlex import quote
from threading import Timer
from typing import NamedTuple

from packages.install_on_windows import LOOPBACK
from peers.launcher import BINARY
from peers.sidecar import ROOT

INSTALLERS, RUNTIMES = ROOT / ".cache/installers", ROOT / ".cache/runtimes"
TOOLS = INSTALLERS / "node_modules"
YARNS = {"yarn1": TOOLS / "yarn", "yarn4": TOOLS / "@yarnpkg/cli-dist"}
NODE_TYPES = f"--types node --typeRoots {quote(str(TOOLS))}/@types"
PATIENCE_S = 120


def clone(folder: Path) -> None:
    """Commit a copy of the work tree in ``folder``, so that uncommitted changes are tested too."""
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", ":!tests"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).splitlines():
        if (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for arguments in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message=Copy"]):
        subprocess.run([*git, *arguments], cwd=folder, env={"PATH": os.environ["PATH"]}, check=True)


def small_program(parent: Path, system: str, build: str = "first") -> Path:
    """Return a frozen folder whose program has only the header by which the packer tells its system."""
    headers = {
        "linux": b"\x7fELF" + bytes(14) + struct.pack("<H", 62),
        # For Apple silicon, with one load command, which asks for macOS 11 (mach-o/loader.h).
        "mac": struct.pack("<14I", 0xFEEDFACF, 0x0100_000C, 0, 2, 1, 24, 0, 0, 0x32, 24, 1, 11 << 16, 0, 0),
    }
    folder = parent / f"{system}-{build}"
    folder.mkdir(exist_ok=True)
    (folder / "kukuri-sidecar").write_bytes(headers[system] + build.encode())
    (folder / "kukuri-sidecar").chmod(0o755)
    return folder


class Terminal(NamedTuple):
    process: subprocess.Popen[str]

    def type(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)

    def shows(self, *texts: str) -> list[str]:
        """Read until each text has begun a line, in any order, and return the rest of those lines."""
        found: dict[str, str] = {}
        for line in self.process.stdout:
            found |= {text: line.removeprefix(text).strip() for text in texts if line.startswith(text)}
            if len(found) == len(texts):
                return [found[text] for text in texts]
        raise AssertionError(f"the program has ended; it showed only {found}")


class EmptyProject:
    """A new folder whose sibling `kukuri-sidecar` is the clone."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        (folder / "package.json").write_text("{}")
        self.folder = folder
        self.env = {
            **LOOPBACK,
            "KUKURI_TEST_GUARD": "1",
            "PATH": os.environ["PATH"],
            "HOME": str(folder.parent / "home"),
            "URL": (folder.parent / "kukuri-sidecar").as_uri(),
            # All ways share one frozen program, because freezing takes most of a minute.
            "MAKEFLAGS": f"FROZEN={BINARY.parent}".replace(" ", "\\ "),
            "PYTHON": sys.executable,
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": (INSTALLERS / "wheels").as_uri(),
            "PIP_COMPILE": "0",
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "npm_config_offline": "true",
            "npm_config_audit": "false",
            "npm_config_update_notifier": "false",
        }

    def prefer(self, programs: Path) -> None:
        """Put a folder at the front of PATH."""
        assert programs.is_dir(), f"{programs} is missing: run make test-all"
        self.env["PATH"] = f"{programs}{os.pathsep}{self.env['PATH']}"

    def use_yarn(self, generation: str) -> None:
        (self.folder / "yarn").symlink_to(YARNS[generation] / "bin/yarn.js")
        self.prefer(self.folder)
        self.env |= {"YARN_ENABLE_NETWORK": "0", "YARN_ENABLE_TELEMETRY": "0"}
        (self.folder / ".yarnrc").write_text("--add.offline true\ndisable-self-update-check true\n")

    def use_pnpm(self) -> None:
        self.prefer(TOOLS / ".bin")
        # pnpm runs npm in a checkout from git, and passes none of our variables on to it.
        home = Path(self.env["HOME"])
        home.mkdir(exist_ok=True)
        (home / ".npmrc").write_text("offline=true\nupdate-notifier=false\naudit=false\n")

    def use_uv(self) -> None:
        """Begin a project of uv, and activate the virtual environment that it makes."""
        self.prefer(INSTALLERS / "uv/bin")
        self.env |= {"UV_OFFLINE": "1", "UV_NO_INDEX": "1", "UV_FIND_LINKS": self.env["PIP_FIND_LINKS"]}
        self.run(
            f"uv init --bare --python {quote(sys.executable)} && uv venv --python {quote(sys.executable)}"
        )
        self.prefer(self.folder / ".venv/bin")

    def use_venv(self, python: Path | None = None) -> None:
        """Activate a new virtual environment. Without ``python`` it borrows our pip, which saves seconds."""
        self.run(
            f"{quote(str(python))} -m venv venv"
            if python
            else f"{quote(sys.executable)} -m venv --without-pip venv"
        )
        if python is None:
            self.prefer(Path(sys.executable).parent)
            self.env["PIP_PYTHON"] = str(self.folder / "venv")
        self.prefer(self.folder / "venv/bin")

    def write(self, files: dict[str, str]) -> None:
        for name, code in files.items():
            (self.folder / name).write_text(code, "utf-8")

    def run(self, line: str) -> str:
        """Run a shell command that must succeed, and return its output."""
        done = subprocess.run(
            ["sh", "-c", line], cwd=self.folder, env=self.env, capture_output=True, text=True
        )
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def heard_by(self, *lines: str) -> list[str]:
        """Run the commands side by side with a new DHT, and return the first message that each one prints."""
        with self.dht() as env, ExitStack() as stack:
            terminals = [stack.enter_context(self.start(line, **env)) for line in lines]
            return [terminal.shows("heard: ")[0] for terminal in terminals]

    @contextmanager
    def dht(self) -> Iterator[dict[str, str]]:
        """Run a new DHT, and give the environment that leads into it."""
        with self.start(f"{quote(str(BINARY))} serve dht") as terminal:
            (address,) = json.loads(terminal.shows("")[0])["addresses"]
            yield {"KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": address}

    @contextmanager
    def start(self, line: str, **env: str) -> Iterator[Terminal]:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
        with subprocess.Popen(
            ["sh", "-c", line], cwd=self.folder, env=self.env | env, process_group=0, **pipes
        ) as shell:

            def kill() -> None:
                with suppress(ProcessLookupError):
                    os.killpg(shell.pid, signal.SIGKILL)

            watchdog = Timer(PATIENCE_S, kill)
            watchdog.start()
            try:
                yield Terminal(shell)
            finally:
                watchdog.cancel()
                kill()
