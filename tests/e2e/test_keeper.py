"""`serve keeper` as a real process: what it keeps, what it refuses, and the systemd unit of its page."""

import json
import os
import re
import secrets
import shlex
import sqlite3
import subprocess
from contextlib import asynccontextmanager, closing
from http.client import HTTPConnection
from string import Template

import anyio
import pytest
from anyio.streams.buffered import BufferedByteReceiveStream
from msgspec.structs import replace

from e2e.groups import synced
from e2e.hosts import until
from e2e.kept_files import PICTURE, fetch, kept, share
from e2e.test_private_topics import PLAINTEXT, history, holds, invite, join
from kits.public_kit import author, posts, put_history
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.node.topics.invitation import decode_invitation, encode_invitation
from kukuri_sidecar.proto.history.limits import LONGEST_HOURS, MAX_BYTES, MAX_FOREVER_BYTES, MAX_MESSAGES
from kukuri_sidecar.wire.hashes import derive_topic_id
from lab.net import lab, needs_lab
from peers.serve import serving
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command, node

pytestmark = pytest.mark.anyio

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
UNIT = re.search(r"```ini\n(.*?)```", (ROOT / "docs/reference/keeper.md").read_text("utf-8"), re.DOTALL)[1]
PROGRAM = "/opt/kukuri-sidecar/kukuri-sidecar"


@pytest.fixture
def line(tmp_path):
    """The command line of a keeper on loopback, without topics."""
    (tmp_path / "config.json").write_text(json.dumps(LOOPBACK))
    options = ["--data-dir", str(tmp_path / "keeper"), "--config", str(tmp_path / "config.json")]
    return [*command(), "--log-level", "debug", "serve", "keeper", *options]


@asynccontextmanager
async def keeper(*line, stderr=None, stdin=subprocess.DEVNULL, start_s=DEADLINE_S):
    """Yield its line of JSON; then end it as systemd does or, if it has a pipe, by closing that."""
    process = await anyio.open_process(line, stdin=stdin, stderr=stderr, env=ENV)
    try:
        with anyio.fail_after(start_s):
            first = await BufferedByteReceiveStream(process.stdout).receive_until(b"\n", 1 << 17)
        yield json.loads(first)
        if process.stdin:
            await process.stdin.aclose()
        else:
            process.terminate()
        with anyio.fail_after(DEADLINE_S):
            assert await process.wait() == 0
    finally:
        with anyio.CancelScope(shield=True):
            if process.returncode is None:
                process.kill()
            await process.aclose()


async def refusal(*line, code=2):
    ended = await anyio.run_process(line, stdin=subprocess.DEVNULL, env=ENV, check=False)
    assert (ended.returncode, ended.stdout) == (code, b""), ended.stderr
    said = [one for one in ended.stderr.decode().splitlines() if not one.startswith("{")]
    assert len(said) == 1, said
    assert said[0].startswith("kukuri-sidecar serve keeper: ")
    return said[0]


async def hand_over(host, topic, *payloads):
    """Publish, and wait until the neighbour has confirmed each message."""
    for payload in payloads:
        sent = await host.publish(topic, payload, confirm=True)
        await host.wait("topic.published", message_id=sent["message_id"], state="acked")


async def fetched(host, topic, count):
    await host.wait_messages(topic, count)
    return (await history(host, topic))[::-1]


async def test_fewer_messages_are_kept_only_once_that_is_confirmed(line, tmp_path):
    said, log = [b"%d" % number for number in range(6)], tmp_path / "log"
    line += ["--topic", "lobby"]

    async def visit(host, served):
        address = f"{served['endpoint_id']}@{served['addresses'][0]}"
        topic = await join(host, topic="lobby", mode="signed", history={}, bootstrap=[address])
        await synced(host, topic)
        return topic

    async with keeper(*line) as served, node() as ada:
        await hand_over(ada, await visit(ada, served), *said)
    for confirmation, count in (([], 6), (["--lower-max-messages", "2"], 2)):
        with log.open("wb") as stderr:
            async with (
                keeper(*line, "--max-messages", "2", *confirmation, stderr=stderr) as served,
                node() as ben,
            ):
                assert (await history(ben, await visit(ben, served)))[::-1] == said[-count:]
        assert ("--lower-max-messages 2" in log.read_text()) == (not confirmation)


async def logged(log, text):
    async def has_said():
        return text in log.read_text()

    await until(has_said, text)


@pytest.mark.long
async def test_a_restart_keeps_the_messages_that_the_keeper_cannot_read(line, tmp_path):
    key, file, log = secrets.token_bytes(32), tmp_path / "invitations.txt", tmp_path / "log" / "stderr"
    log.parent.mkdir()
    line += ["--invitations", str(file), "--topic", " lobby"]
    with log.open("wb") as stderr:
        async with node() as a:
            topic = await join(a, key_hex=key.hex(), history={})
            lobby = await join(a, topic="lobby", mode="signed")
            for_keeper = await invite(a, topic, "keeper")
            file.write_bytes(f"# 家族\r\n\r\n {for_keeper} # again:\r\n{for_keeper}\r\n".encode("utf-8-sig"))
            async with keeper(*line, stderr=stderr) as first:
                assert first["topic_ids"] == [topic, lobby]
                for one in (topic, lobby):
                    await a.wait("topic.neighbor_up", topic_id=one, endpoint_id=first["endpoint_id"])
                await hand_over(a, lobby, b"for everybody")
                await hand_over(a, topic, PLAINTEXT, b"just before SIGTERM")
        async with keeper(*line, stderr=stderr) as second, node() as b:
            assert second["endpoint_id"] == first["endpoint_id"]
            options = {"mode": "signed", "history": {}, "bootstrap": [second["ticket"]]}
            await join(b, key_hex=key.hex(), **options)
            await join(b, topic="lobby", **options)
            assert await fetched(b, topic, 2) == [PLAINTEXT, b"just before SIGTERM"]
            assert await fetched(b, lobby, 1) == [b"for everybody"]
    assert holds(tmp_path / "keeper", b"for everybody"), "the search finds what is not encrypted"
    hidden = (PLAINTEXT, key, decode_invitation(for_keeper).topic, for_keeper.encode())
    assert holds(tmp_path / "keeper", *hidden) == holds(log.parent, *hidden) == []


@pytest.mark.long
async def test_a_bad_line_is_named_by_its_number_and_not_quoted(line, tmp_path):
    async with node() as a:
        topic = await join(a, key_hex=secrets.token_hex(32))
        member, good = await invite(a, topic), await invite(a, topic, "keeper")
        unsigned = await invite(a, await join(a, topic="lobby", mode="auto"))
    file = tmp_path / "invitations.txt"
    for bad, advice in (
        (member, "--invite keeper"),
        (good[:-9], "cut short"),
        (unsigned, "mode auto cannot have history"),
    ):
        file.write_text(f"# ours\n\n\n{bad}\n", errors="surrogateescape")
        said = await refusal(*line, "--invitations", str(file))
        assert "line 4: " in said
        assert advice in said
        assert bad[20:40] not in said
    for option in ("--topic", "--invitations"):
        assert member[20:40] not in await refusal(*line, option, member)
    assert not (tmp_path / "keeper").exists()
    file.write_text(f"{member}\n{good}\n")
    with (tmp_path / "stderr").open("wb") as stderr:
        async with keeper(*line, "--invitations", str(file), stderr=stderr) as served:
            assert served["topic_ids"] == [topic]
    assert "warning: --invitations, line 1: this is a member's" in (tmp_path / "stderr").read_text()


@pytest.mark.long
@pytest.mark.alone  # The keeper has 15 s to close them all.
async def test_a_thousand_topics_are_served_and_one_more_is_not(line, tmp_path):
    key, file = secrets.token_hex(32), tmp_path / "invitations.txt"
    async with node() as a, node() as b:
        topic = await join(a, key_hex=key, history={})
        oldest = await invite(a, topic, "keeper")
        others = [
            encode_invitation(replace(decode_invitation(oldest), topic=secrets.token_bytes(64), members=[]))
            for _ in range(1_000)
        ]
        file.write_text("\n".join([oldest, *others]))
        with (tmp_path / "stderr").open("wb") as stderr:
            async with keeper(
                *line, "--invitations", str(file), "--max-topics", "1000", stderr=stderr, start_s=300
            ) as served:
                assert len(served["topic_ids"]) == 1_000
                await a.wait("topic.neighbor_up", topic_id=topic)
                await hand_over(a, topic, PLAINTEXT)
                await a.call("topic.leave", topic_id=topic, discard=True)
                await join(b, key_hex=key, history={}, bootstrap=[served["ticket"]])
                assert await fetched(b, topic, 1) == [PLAINTEXT]
    assert "line 1001: the limit of 1000 topics is reached" in (tmp_path / "stderr").read_text()


@pytest.mark.long
async def test_a_members_profile_is_refused(line, tmp_path):
    async with node(data_dir=str(tmp_path / "keeper")) as a:
        await join(a, key_hex=secrets.token_hex(32), remember=True)
        await refusal(*line, "--topic", "lobby", code=3)
    assert "holds a member's key" in await refusal(*line, "--topic", "lobby")


@pytest.mark.long
async def test_a_keeper_that_has_lost_its_table_starts_without_enrol(line, tmp_path):
    async with (
        keeper(*line, "--enrol", stdin=subprocess.PIPE) as served,
        node(config=LOOPBACK | {"keepers": [served["ticket"]]}) as a,
    ):
        await a.call("group.create", name="club")

        async def has_enrolled():
            return bool(EnrolledTable(tmp_path / "keeper").read("kept"))

        await until(has_enrolled, "the enrolment")
    (tmp_path / "keeper/enrolled.sqlite").unlink()
    async with keeper(*line, stdin=subprocess.PIPE) as again:
        assert again["endpoint_id"] == served["endpoint_id"]


@pytest.mark.long
async def test_bad_options_are_refused(line):
    assert "no topic to keep" in await refusal(*line)
    for option, size in (("--quota", (1 << 20) - 1), ("--quota", (1 << 40) + 1), ("--total", 0)):
        assert f"{option}: " in await refusal(*line, "--enrol", option, str(size))
    assert "two decimals" in await refusal(*line, "--enrol", "--quota", "1.500M")
    assert "between 1M and 1T" in await refusal(*line, "--enroll", "--quota", "256")
    line += ["--topic", "lobby"]
    assert "one IPv4" in await refusal(*line, "--bind", "127.0.0.1:0", "--bind", "127.0.0.2:0")
    assert "bind_v4" in await refusal(*line, "--bind", "127.0.0.1:65536")
    assert "--hours: expected a number >= 1" in await refusal(*line, "--hours", "0")
    assert "--max-bytes alone" in await refusal(*line, "--forever", "--hours", "1")
    assert "limits.topics" in await refusal(*line, "--max-topics", "4097")
    assert f"<= {MAX_FOREVER_BYTES}" in await refusal(
        *line, "--forever", f"--max-bytes={MAX_FOREVER_BYTES + 1}"
    )
    most = {"--hours": LONGEST_HOURS, "--max-messages": MAX_MESSAGES, "--max-bytes": MAX_BYTES}
    for option, bound in most.items():
        assert f"{option}: expected a number <= {bound}" in await refusal(*line, option, str(bound + 1))
    line += [f"{option}={bound}" for option, bound in most.items()]
    async with keeper(*line, "--bind", "127.0.0.1:0", stdin=subprocess.PIPE) as served:
        assert [one.partition(":")[0] for one in served["addresses"]] == ["127.0.0.1"]


@pytest.mark.needs("systemd-analyze")
def test_systemd_accepts_the_unit(tmp_path):
    unit = tmp_path / "kukuri-keeper.service"
    unit.write_text(UNIT.replace(PROGRAM, shlex.quote(command()[0])))
    checked = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stderr
    assert unit.name not in checked.stderr  # An unknown setting is only a warning.


def command_of_the_unit(state, configuration):
    program, *words = shlex.split(re.search(r"^ExecStart=(.*)", UNIT.replace("\\\n", " "), re.MULTILINE)[1])
    assert program == PROGRAM
    folders = {"STATE_DIRECTORY": state, "CONFIGURATION_DIRECTORY": configuration}
    return [*command(), *(Template(word).substitute(folders) for word in words)]


@pytest.mark.net
@needs_lab
@pytest.mark.long
async def test_a_writes_and_quits_and_b_reads_it_later_from_the_units_keeper(tmp_path):
    """A and B are behind different routers, and B gets nothing but the invitation."""
    state = tmp_path / "state"
    state.mkdir(mode=0o700)
    with lab(delay_s=0.01, network="11.201") as net:
        relay, server, homes = net.host(), net.host(), [net.host(nat="home") for _ in "ab"]
        config = {**LOOPBACK, "net": {}, "enable_dht": False, "relay": {"urls": [f"http://{relay.address}/"]}}
        (state / "config.json").write_text(json.dumps(config))
        async with (
            serving("relay", "--bind", f"{relay.address}:80", prefix=relay.prefix),
            node(prefix=homes[0].prefix, config=config) as a,
        ):

            async def has_relay():
                return (await a.call("node.info"))["relay_url"]

            await until(has_relay, "relay")
            topic = await join(a, topic="family", key_hex=secrets.token_hex(32), history={})
            (tmp_path / "invitations").write_text(await invite(a, topic, "keeper"))
            async with keeper(
                *server.prefix, *command_of_the_unit(state, tmp_path), "--files", "5G"
            ) as served:
                assert f"{server.address}:4433" in served["addresses"]
                await a.wait("topic.neighbor_up", topic_id=topic, endpoint_id=served["endpoint_id"])
                for_b = await invite(a, topic)
                picture = await share(a, topic, PICTURE)
                assert await kept(a, topic, picture) == "kept"
                await hand_over(a, topic, PLAINTEXT)
                await a.process.stdin.aclose()
                assert await a.process.wait() == 0
                async with node(prefix=homes[1].prefix, config=config) as b:
                    await join(b, invitation=for_b)
                    assert PLAINTEXT in await b.wait_messages(topic, 2)
                    assert await fetch(b, topic, picture) == PICTURE
                    assert not holds(state, PLAINTEXT, PICTURE[:23], bytes.fromhex(picture["hash"]))
                    message = await b.wait("topic.message", topic_id=topic)
                    assert message["author"] == a.endpoint_id
                    assert message["delivered_from"] == served["endpoint_id"]


@pytest.mark.long
async def test_a_keeper_follows_its_files_of_authors(line, tmp_path):
    topic, refuse, favour = (
        derive_topic_id("garden", "blake3").hex(),
        tmp_path / "refuse",
        tmp_path / "favour",
    )
    put_history(tmp_path / "keeper", posts(1, 3, topic=topic) + posts(2, 4, topic=topic), topic)
    line += ["--topic", "garden", "--refuse", str(refuse), "--favour", str(favour), "--status", "0"]
    refuse.write_text(author(1))
    favour.write_text("Ada")
    assert "--favour, line 1: one author's id" in await refusal(*line)
    favour.write_text(author(2))

    async def keeps_only_the_favoured():
        with closing(sqlite3.connect(next(tmp_path.glob("keeper/history-*.sqlite2")))) as file:
            return file.execute("SELECT count(*) FROM entries").fetchall() == [(4,)]

    async def is_empty():
        with closing(sqlite3.connect(next(tmp_path.glob("keeper/history-*.sqlite2")))) as file:
            return not file.execute("SELECT 1 FROM entries").fetchall()

    def health():
        with closing(HTTPConnection(started["status_address"], timeout=DEADLINE_S)) as monitor:
            monitor.request("GET", "/health")
            answer = monitor.getresponse()
            return answer.status, list(json.load(answer)["problems"])

    async def is_healthy():
        return health() == (200, [])

    async with keeper(*line) as started:
        await until(keeps_only_the_favoured, "the first erasure")
        refuse.write_text(f"{author(1)}\nthe watch seller\n{author(2)}")
        await until(is_empty, "a refusal that wins over the favour")
        assert health() == (503, ["refuse"])
        refuse.write_text(f"{author(1)}\n{author(2)}")
        await until(is_healthy, "the end of the problem")
