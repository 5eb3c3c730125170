"""Executes the bare JSON-RPC of the README, of "First steps" and of the guide "Any language"."""

import asyncio
import base64
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from kukuri_client import Kukuri, TestNetwork

from install.guides import README, blocks, commands
from install.projects import INSTALLERS, PATIENCE_S
from kukuri_sidecar.rpc.framing import MAX_FRAME_BYTES, MAX_OUTPUT_BYTES
from rpc.process import DEADLINE_S, REAL, ROOT, Host, Json

GUIDE = ROOT / "docs/guides/any-language.md"
SCHEMA = ROOT / "rpc-schema"
BOT_HEADING = "## A bot in a group"
PLACEHOLDER = re.compile(r"\b[A-Z]{4,}\b")


@pytest.fixture
def env(tmp_path: Path) -> Iterator[dict[str, str]]:
    """Give variables that keep the pages' lines, unchanged, on loopback and in an empty home."""
    with TestNetwork(list(REAL), env={**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}) as network:
        found = {"HOME": str(tmp_path), "XDG_DATA_HOME": str(tmp_path)}
        for name, value in network.config.items():
            is_section = isinstance(value, dict)
            fields = {f"{name}__{key}": one for key, one in value.items()} if is_section else {name: value}
            found |= {f"KUKURI_SIDECAR_{key.upper()}": json.dumps(one) for key, one in fields.items()}
        yield found


def shown(text: str) -> Json:
    return json.loads(re.sub(r"(, )?…}", "}", text))


def fits(wanted: Json, got: Json) -> bool:
    if isinstance(wanted, dict):
        return all(key in got and fits(value, got[key]) for key, value in wanted.items())
    if isinstance(wanted, list):
        return len(wanted) == len(got) and all(map(fits, wanted, got))
    return wanted in ("…", got)


def expect(host: Host, wanted: Json, unread: list[Json]) -> None:
    """Read until the message comes, and keep the events that overtake it."""
    while not any(fits(wanted, got) for got in unread):
        unread.append(got := host.read())
        assert "id" not in got or fits(wanted, got), (wanted, got)


def play(host: Host, lines: list[str], unread: list[Json] | None = None) -> None:
    for line in lines:
        if line.startswith("--> "):
            host.send(f"{line[4:]}\n".encode())
        elif unread is None:
            assert fits(shown(line[4:]), got := host.read()), (line, got)
        else:
            expect(host, shown(line[4:]), unread)


def transcripts(text: str) -> list[str]:
    return re.findall(r"```text\n(.*?)```", text, re.DOTALL)


def filled(line: str, values: dict[str, str]) -> str:
    """Replace the known words in capitals, and then each ``base64(…)``."""
    line = PLACEHOLDER.sub(lambda word: values.get(word[0], word[0]), line)
    return re.sub(r"base64\((.*?)\)", lambda inner: f'"{base64.b64encode(inner[1].encode()).decode()}"', line)


def learnt(wanted: Json, got: Json) -> dict[str, str]:
    """Return the value that a message has for each word in capitals."""
    if not isinstance(wanted, dict):
        return {wanted: got} if PLACEHOLDER.fullmatch(str(wanted)) else {}
    return {word: value for key in wanted for word, value in learnt(wanted[key], got[key]).items()}


def play_filled(host: Host, text: str, values: dict[str, str], unread: list[Json]) -> None:
    for line in text.splitlines():
        known = filled(line, values)
        if line.startswith("--> "):
            play(host, [known])
            continue
        wanted = shown(re.sub(f'"{PLACEHOLDER.pattern}"', '"…"', known[4:]))
        expect(host, wanted, unread)
        values |= learnt(shown(known[4:]), next(got for got in unread if fits(wanted, got)))


@pytest.mark.long
def test_the_lines_of_the_readme_pasted_into_two_sidecars(env: dict[str, str]) -> None:
    (pasted,), (event,) = blocks(README, "json"), blocks(README, "text")
    with Host(env=env) as first, Host(env=env) as second:
        unread: dict[Host, list[Json]] = {first: [], second: []}
        for host, got in unread.items():
            host.send(pasted.encode())
            while sum("result" in one for one in got) < len(pasted.splitlines()):
                got.append(host.read())
                assert "error" not in got[-1]
        for host, got in unread.items():
            expect(host, shown(event), got)


@pytest.mark.long
def test_first_steps_end_with_a_message(env: dict[str, str]) -> None:
    *steps, last = blocks(SCHEMA / "README.md", "js")[0].splitlines()
    assert "topic.message" in last
    with Host(env=env) as first, Host(env=env) as second:
        unread: list[Json] = []
        play(first, steps, unread)
        play(second, steps, [])
        play(first, [last], unread)


@pytest.mark.long
def test_the_guide_with_a_kill_before_its_restart(env: dict[str, str]) -> None:
    *before, after = transcripts(GUIDE.read_text("utf-8").partition(BOT_HEADING)[0])
    configs = []
    for text in ("".join(before), after):
        with Host(env=env) as host:
            play(host, text.splitlines())
            configs.append(host.result("config.get")["config"])
    assert configs[0] == configs[1]


@pytest.mark.long
def test_a_member_sees_what_the_guides_bot_does(env: dict[str, str]) -> None:
    joining, naming, replying, sharing = transcripts(GUIDE.read_text("utf-8").partition(BOT_HEADING)[2])
    own = {**os.environ, **env, "PYTHONPATH": str(ROOT / "sidecar")}
    with Kukuri.open(app="member", command=list(REAL), env=own) as node, Host(env=env) as bot:
        room = node.create("Club", names=True)
        values, unread = {"INVITATION": str(room.invite())}, []
        earlier = room.send({"text": "before the bot came"})
        messages, is_named = room.messages(), threading.Event()
        room.on("people", lambda people: any(one.name == "Pingbot" for one in people) and is_named.set())
        play_filled(bot, joining + naming, values, unread)
        assert is_named.wait(DEADLINE_S)
        expect(bot, {"params": {"message_id": earlier.id}}, unread)
        ping = room.send({"text": "ping"})
        play_filled(bot, replying + sharing, values, unread)

        _earlier, _ping, reply, _reaction, shared = (messages.get(DEADLINE_S) for _ in range(5))
        assert reply.data == {"text": "pong", "thread": ping.id}
        assert shared.data["file"]["name"] == "report.json"
        assert Path(room.fetch(shared.data["file"]).path).read_text("utf-8") == '{"pings":1}'
        assert (room.name, room.name_of(reply.person)) == ("Club", "Pingbot")
        asked = next(one for one in room.history(folded=True).messages if one.id == ping.id)
        assert [(one.emoji, one.count) for one in asked.reactions] == [("👍", 1)]


@pytest.mark.long
def test_ctrl_c_reaches_only_the_example_host(env: dict[str, str], tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    program = ["sh", "-c", 'echo $$ > "$0"; exec "$@"', pid_file, *REAL]
    with subprocess.Popen(
        [sys.executable, ROOT / "host-example/python/host.py", "demo", "--", *program],
        env={**os.environ, **env, "PYTHONPATH": str(ROOT / "sidecar")},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # A background job ignores it.
    ) as host:
        assert any(line.startswith("* ticket") for line in host.stdout)
        sidecars_group = os.getpgid(int(pid_file.read_text("utf-8")))
        os.killpg(host.pid, signal.SIGINT)
        # The host ends with 0 only if the sidecar has answered its `shutdown`.
        assert (host.wait(DEADLINE_S), sidecars_group == host.pid) == (0, False)


def long_lines(folder: Path) -> Path:
    """Save a real sidecar's longest error, followed by a line of the greatest length that it may write."""
    name = "\x85" * (MAX_FRAME_BYTES // 2 - 64)
    request = {"jsonrpc": "2.0", "id": 1, "method": "ping", "params": {name: 0}}
    with Host() as host:
        written, _ = host.process.communicate(json.dumps(request, ensure_ascii=False).encode() + b"\n")
    assert 8 * MAX_FRAME_BYTES < len(written) <= MAX_OUTPUT_BYTES
    (folder / "lines").write_bytes(written + b"{}".ljust(MAX_OUTPUT_BYTES - 1) + b"\n")
    return folder / "lines"


def test_the_guides_reader_for_asyncio_takes_the_longest_line(tmp_path: Path) -> None:
    (start,) = blocks(GUIDE, "python")
    names = {"asyncio": asyncio, "PIPE": subprocess.PIPE, "command": ["cat", long_lines(tmp_path)]}
    rest = "lines = [one async for one in sidecar.stdout]; await sidecar.communicate(b''); return lines"
    exec(f"async def read():\n  {start}  {rest}", names)  # noqa: S102 - our own guide
    assert [list(json.loads(one)) for one in asyncio.run(names["read"]())] == [["jsonrpc", "id", "error"], []]
    assert f"at most {MAX_OUTPUT_BYTES >> 20} MiB, with its newline" in GUIDE.read_text("utf-8")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("go"), reason="no other test needs Go")
def test_the_guides_reader_for_go_takes_the_longest_line(tmp_path: Path) -> None:
    (start,) = blocks(GUIDE, "go")
    rest = "for lines.Scan() { os.Stdout.WriteString(lines.Text()[:1]) }"
    source = f'package main\nimport ("bufio"; "os")\nfunc main() {{\nstdout := os.Stdin\n{start}{rest}\n}}\n'
    (tmp_path / "main.go").write_text(source)
    with long_lines(tmp_path).open("rb") as lines:
        read = subprocess.check_output(
            ["go", "run", "main.go"], cwd=tmp_path, stdin=lines, timeout=PATIENCE_S
        )
    assert read == b"{{"


def test_the_guides_header() -> None:
    (frame,) = blocks(GUIDE, "http")
    with Host() as host:
        host.send(frame.strip().replace("\n", "\r\n").encode() * 2)
        assert all("result" in host.read_framed() for _ in range(2))


@pytest.mark.long
def test_the_real_validator_accepts_the_document() -> None:
    script = """
        const { validateOpenRPCDocument, parseOpenRPCDocument } = require("@open-rpc/schema-utils-js");
        const document = require(process.argv[1]);
        const isValid = validateOpenRPCDocument(document) === true;
        parseOpenRPCDocument(document).then((one) => console.log(`[${isValid},${one.methods.length}]`));
    """
    path = SCHEMA / "openrpc.json"
    said = subprocess.check_output(["node", "-e", script, path], cwd=INSTALLERS, timeout=PATIENCE_S)
    assert json.loads(said) == [True, len(json.loads(path.read_bytes())["methods"])]


@pytest.mark.slow
def test_the_guides_command_generates_types(tmp_path: Path) -> None:
    """It installs 180 MB. Run it with `pytest -m slow tests/install/test_any_language.py`."""
    folder = shutil.copytree(Path(__file__).with_name("quicktype"), tmp_path / "app")
    (folder / "rpc-schema").symlink_to(SCHEMA)
    for command in ("npm ci --prefer-offline --no-audit --ignore-scripts", *commands(GUIDE)):
        subprocess.run(shlex.split(command), cwd=folder, check=True, timeout=PATIENCE_S)
    shutil.rmtree(folder / "node_modules")
    types = re.findall(r"^type (\w+) struct", (folder / "api.go").read_text("utf-8"), re.MULTILINE)
    assert {"TopicJoinParams", "TopicPublishResult", "LaggedEvent", "ErrorData"} <= set(types)
