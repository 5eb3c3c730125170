"""Runs the bots of docs/guides/service.md by the command line of its unit, in a group with a real member."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from string import Template
from threading import Timer

import pytest
from kukuri_client import Kukuri, Room, TestNetwork

from install.guides import files
from install.projects import PATIENCE_S, EmptyProject
from peers.launcher import ROOT, command

pytestmark = pytest.mark.needs("proc")

GUIDE = ROOT / "docs/guides/service.md"
UNIT = files(GUIDE)["pingbot.service"]
NO_RESTART = int(re.search(r"RestartPreventExitStatus=(\d+)", UNIT)[1])
RUNTIMES = {"bot.mjs": "node", "bot.py": sys.executable}


@pytest.mark.needs("systemd-analyze", "node")
def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    unit = tmp_path / "pingbot.service"
    unit.write_text(UNIT.replace("/usr/bin/node", shlex.quote(shutil.which("node"))))
    checked = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stderr
    assert unit.name not in checked.stderr  # An unknown setting is only a warning.
    assert re.search(r"^RestrictAddressFamilies=.*\bAF_NETLINK\b", UNIT, re.MULTILINE)


class Service:
    """A bot that is installed in a folder, and has no HOME."""

    def __init__(self, name: str, folder: Path, network: TestNetwork) -> None:
        project = EmptyProject(folder)
        (folder / name).write_text(files(GUIDE)[name])
        (folder / "node_modules").mkdir()
        (folder / "node_modules/kukuri-sidecar").symlink_to(ROOT / "packages/node")
        sidecar = folder / "kukuri-sidecar"
        sidecar.write_text(f'#!/bin/sh\nexec {shlex.join(command())} "$@"\n')
        sidecar.chmod(0o755)
        self.state, self.invitation = folder / "state", folder / "invitation"
        self.state.mkdir()
        self._env = project.env | {
            "KUKURI_SIDECAR_BIN": str(sidecar),
            "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": network.config["dht"]["bootstrap_nodes"][0],
            "PYTHONPATH": os.pathsep.join([f"{ROOT}/sidecar", f"{ROOT}/packages/python"]),
        }
        del self._env["HOME"]
        folders = {"STATE_DIRECTORY": self.state, "CREDENTIALS_DIRECTORY": folder}
        words = re.search(r"^ExecStart=(.*)", UNIT, re.MULTILINE)[1].split()[2:]
        self._line = [RUNTIMES[name], folder / name, *(Template(one).substitute(folders) for one in words)]

    @contextmanager
    def started(self) -> Iterator[subprocess.Popen[str]]:
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE}
        with subprocess.Popen(self._line, env=self._env, text=True, **pipes) as bot:
            watchdog = Timer(PATIENCE_S, bot.kill)
            watchdog.start()
            try:
                yield bot
            finally:
                watchdog.cancel()
                bot.kill()


def children(pid: int) -> list[int]:
    tasks = Path(f"/proc/{pid}/task").glob("*/children")
    return [int(child) for task in tasks for child in task.read_text().split()]


@contextmanager
def club(name: str, tmp_path: Path) -> Iterator[tuple[Service, Room]]:
    env = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}
    with (
        TestNetwork(command(), env=env) as network,
        Kukuri.open(
            "owner", data_dir=tmp_path / "owner", network=network, command=command(), env=env
        ) as node,
    ):
        yield Service(name, tmp_path / "app", network), node.create("club")


@pytest.mark.long
@pytest.mark.parametrize("name", RUNTIMES)
def test_the_life_of_the_bot(name: str, tmp_path: Path) -> None:
    with club(name, tmp_path) as (service, room):
        messages = room.messages()

        def ping() -> dict[str, str]:
            return {"text": "pong", "thread": room.send({"text": "ping"}).id}

        def heard() -> object:
            while (message := messages.get(PATIENCE_S / 3)).own:
                pass
            return message.data

        ping()  # The bot is no member yet, and must never answer this.
        service.invitation.write_text(room.invite() + "\n")
        with service.started() as bot:
            assert bot.stdout.readline() == "ready\n"
            room.send("no object")
            first = ping()
            assert heard() == first
            room.react(first["thread"], "👍")
            bot.terminate()  # As a container is stopped.
            assert bot.wait() == 0
        assert heard() == {"text": "Back soon"}

        service.invitation.unlink()
        missed = ping()
        with service.started() as bot:
            assert heard() == missed
            (sidecar,) = children(bot.pid)
            for pid in (sidecar, bot.pid):  # As systemd stops a service.
                os.kill(pid, signal.SIGTERM)
            assert bot.wait() == 0
        assert heard() == {"text": "Back soon"}

        (service.state / "position").write_text("")  # As a power cut can leave it.
        with service.started() as bot:
            assert bot.stdout.readline() == "ready\n"
            last = ping()
            assert heard() == last
            room.remove(next(one.person for one in room.people if one.role == "member"))
            assert bot.wait() == NO_RESTART
        assert room.count(where={"text": "pong"}) == 3

        with service.started() as bot:
            assert bot.wait() == NO_RESTART


@pytest.mark.long
@pytest.mark.parametrize("name", RUNTIMES)
def test_a_refused_bot_is_not_restarted_and_takes_a_new_invitation(name: str, tmp_path: Path) -> None:
    with club(name, tmp_path) as (service, room):
        service.invitation.write_text(room.invite())
        room.withdraw(room.invitations()[0].id)
        for _ in ("withdrawn", "used"):
            with service.started() as bot:
                assert bot.wait() == NO_RESTART
            service.invitation.write_text(room.invite())
            with service.started() as bot:
                assert bot.stdout.readline() == "ready\n"
                bot.terminate()
                assert bot.wait() == 0
            shutil.rmtree(service.state / "profile")


@pytest.mark.long
@pytest.mark.parametrize("name", RUNTIMES)
def test_a_bot_that_is_removed_while_it_answers_is_not_restarted(name: str, tmp_path: Path) -> None:
    with club(name, tmp_path) as (service, room):
        service.invitation.write_text(room.invite())
        with service.started() as bot:
            assert bot.stdout.readline() == "ready\n"
            bot.send_signal(signal.SIGSTOP)  # Its sidecar goes on, so the pings pile up.
            for _ in range(60):
                room.send({"text": "ping"})
            messages = room.messages()
            bot.send_signal(signal.SIGCONT)
            while (message := messages.get(PATIENCE_S / 3)).own:
                pass
            room.remove(message.person)
            assert bot.wait() == NO_RESTART
