"""The commands for users: on a terminal, in a pipe, and by their exit codes."""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import get_args

import pytest

from e2e.hosts import close_stdin
from kits.terminal_kit import ENV, ESCAPE, NOBODY, PATIENCE_S, run, terminal
from kukuri_sidecar import common_types
from kukuri_sidecar.terminal.arguments import make_parser
from kukuri_sidecar.terminal.doctor import TITLES
from peers.sidecar import command, node


def test_every_check_has_a_title() -> None:
    assert {*TITLES} == {*get_args(common_types.CheckId)}


@pytest.mark.parametrize(
    "words",
    [
        "--vers",
        "chat x --hist",
        "rooms --data-dir d --b",
        "serve dht --keep",
        "serve keeper --data-dir d --enr",
    ],
)
def test_an_abbreviated_option_is_refused(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        make_parser().parse_args(words.split())
    assert f"unrecognized arguments: {words.split()[-1]}" in capsys.readouterr().err


def test_doctor_in_a_pipe_has_no_colours_and_an_exit_code() -> None:
    sick = run("doctor")
    assert sick.returncode == 1, sick.stderr
    assert ESCAPE not in sick.stdout
    assert "The DHT is switched off" in " ".join(sick.stdout.split())
    told = json.loads(run("doctor", "--json").stdout)
    assert told["results"][0]["advice_id"] == "dht_off"


@pytest.mark.long
def test_doctor_on_a_terminal() -> None:
    with terminal("doctor") as screen:
        screen.until("Looking around")
        assert screen.end() == 1
        assert ESCAPE in screen.seen
        assert "DHT" in screen.seen
    with terminal("doctor", NO_COLOR="1") as screen:
        screen.end()
        assert not re.search(r"\x1b\[[0-9;]*3[0-7]m", screen.seen)


@pytest.mark.long
def test_doctor_works_beside_a_running_app(tmp_path: Path) -> None:
    """Another process uses the profile: this is no fault, and the other checks still run."""
    with subprocess.Popen([*command()], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=ENV) as owner:
        assert owner.stdin is not None
        assert owner.stdout is not None
        params = {"api_version": 1, "data_dir": str(tmp_path)}
        request = {"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": params}
        owner.stdin.write(json.dumps(request).encode() + b"\n")
        owner.stdin.flush()
        assert b"result" in owner.stdout.readline()
        told = json.loads(run("doctor", "--json", "--data-dir", str(tmp_path)).stdout)
        *rest, last = told["results"]
        assert (last["id"], last["status"]) == ("profile", "ok")
        assert {"id", "status", "evidence", "advice_id", "advice"} == set(last)
        assert len(rest) > 10
        assert run("watch", "--seconds", "1", "--data-dir", str(tmp_path)).returncode == 3


def test_doctor_leaves_a_profile_alone_whose_key_the_app_supplies(tmp_path: Path) -> None:
    (tmp_path / "host-key.id").write_text("11" * 32)
    told = json.loads(run("doctor", "--json", "--data-dir", str(tmp_path)).stdout)
    assert len(told["results"]) > 10
    assert not (tmp_path / "identity.json").exists()


@pytest.mark.long
def test_doctor_names_a_port_that_is_taken(tmp_path: Path) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        taken = f"127.0.0.1:{other.getsockname()[1]}"
        told = json.loads(run("doctor", "--json", KUKURI_SIDECAR_NET__BIND_V4=taken).stdout)
        assert [one["advice_id"] for one in told["results"]] == ["port_taken"], "the environment insists"
        (tmp_path / "app.json").write_text(json.dumps({"net": {"bind_v4": taken}}))
        free = {name: value for name, value in ENV.items() if "BIND" not in name}
        line = [*command(), "doctor", "--json", "--config", str(tmp_path / "app.json"), "--topic", "x"]
        sick = subprocess.run(line, capture_output=True, text=True, timeout=PATIENCE_S, env=free)
        told = json.loads(sick.stdout)
        assert told["results"][0]["advice_id"] == "port_taken"
        assert len(told["results"]) > 10, "the rest is examined on another port"


def test_a_conversation() -> None:
    """One side on a terminal, the other in a pipe; the pipe ends when its line has arrived."""
    with terminal("chat", "holiday", "--name", "ann") as ann:
        ticket = ann.until(r"--peer (endpoint\w+)\W")
        piped = run("chat", "holiday", "--name", "bob\x1b[2J", "--peer", ticket[1], said="hello\n")
        assert piped.returncode == 0, piped.stdout + piped.stderr
        ann.until("bob.*hello")
        assert f"bob{ESCAPE}2J" not in ann.seen
        ann.type("\x04")
        assert ann.end() == 0


@pytest.mark.long
def test_watch() -> None:
    with terminal("watch", "--topic", "holiday") as screen:
        screen.until("holiday")
        screen.process.send_signal(signal.SIGINT)
        assert screen.end() == 0
        assert f"{ESCAPE}?1049l" in screen.seen, "the terminal is as it was"
    lines = run("watch", "--topic", "holiday", "--json", "--seconds", "1").stdout.splitlines()
    assert json.loads(lines[0])["topics"][0]["name"] == "holiday"


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.long
async def test_watch_shows_how_a_peer_was_found(tmp_path: Path) -> None:
    async with node() as friend:
        async with node(data_dir=str(tmp_path)) as we:
            await we.call("peer.connect", peer=friend.address, persist=True)
            await close_stdin(we)
        with terminal("watch", "--data-dir", str(tmp_path)) as screen:
            screen.until("remembered")
            screen.process.send_signal(signal.SIGINT)
            assert screen.end() == 0


@pytest.mark.long
def test_resolve_and_wrong_arguments() -> None:
    nobody = run("resolve", NOBODY, "--json")
    assert (nobody.returncode, json.loads(nobody.stdout)["addresses"]) == (1, [])
    refused = run("resolve", "nonsense")
    assert refused.returncode == 2
    assert refused.stderr.startswith("kukuri-sidecar resolve: ")
    assert run("nonsense").returncode == 2
    assert run("doctor", "--peer", "nonsense").returncode == 2


# Key: a shell. Value: how it loads the script, and prints what Tab offers for the line in $TYPED.
TAB = {
    "bash": "source <(kukuri-sidecar completion bash); read -ra spec < <(complete -p kukuri-sidecar);"
    'COMP_LINE=$TYPED COMP_POINT=${#TYPED} "${spec[-2]}" kukuri-sidecar; printf "%s\\n" "${COMPREPLY[@]}"',
    "fish": 'kukuri-sidecar completion fish | source; complete -C "$TYPED"',
}


@pytest.mark.skipif(os.name == "nt", reason="it needs a script on the PATH")
@pytest.mark.parametrize("shell", ["bash", pytest.param("fish", marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("typed", "wanted"),
    [
        ("do", "doctor"),
        ("serve ", "dht relay pkarr-relay dns keeper --help"),
        ("serve dht --no", "--nodes"),
        ("completion z", "zsh"),
        ("chat --p", "--peer --private --password-file"),
        ("send ro", "rose.jpg"),
    ],
)
def test_tab_completes(shell: str, typed: str, wanted: str, tmp_path: Path) -> None:
    if not shutil.which(shell):
        pytest.skip(f"it needs {shell}")
    (tmp_path / "rose.jpg").touch()
    (program := tmp_path / "kukuri-sidecar").write_text(
        f'#!/bin/sh\nexec {shlex.join(command(frozen=True))} "$@"'
    )
    program.chmod(0o755)
    env = {**ENV, "PATH": f"{tmp_path}:{ENV['PATH']}", "TYPED": f"kukuri-sidecar {typed}"}
    found = subprocess.check_output([shell, "-c", TAB[shell]], text=True, env=env, cwd=tmp_path)
    assert sorted(line.split()[0] for line in found.splitlines()) == sorted(wanted.split())


def test_zsh_gets_a_script_that_registers_the_program() -> None:
    script = run("completion", "zsh").stdout
    assert script.startswith("#compdef kukuri-sidecar\n")
    if shutil.which("zsh"):
        ask = f"autoload compinit; compinit -u -D\n{script}\nprint $_comps[kukuri-sidecar]"
        assert subprocess.check_output(["zsh", "-fc", ask], text=True).strip()


def test_drawing_is_loaded_only_to_draw() -> None:
    code = "import sys, kukuri_sidecar.terminal.arguments as a; a.make_parser(); print(*sys.modules)"
    modules = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, env=ENV
    )
    assert not {"argcomplete", "rich", "prompt_toolkit", "asyncio", "anyio"} & {*modules.stdout.split()}
