"""What the person who runs a keeper types and reads."""

import json
import os
import signal
import textwrap
from contextlib import suppress

import anyio
import pytest

from e2e import groups
from e2e.hosts import until
from e2e.kept_files import PICTURE, PUBLIC, fetch, kept, share
from e2e.test_keeper import ENV, keeper, line, logged  # noqa: F401
from e2e.test_private_topics import invite, join
from kukuri_sidecar.terminal.keeper_topics import GivenTopics
from peers.sidecar import command, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def rooms(folder, *options, code=0):
    ended = await anyio.run_process(
        [*command(), "rooms", "--data-dir", folder, *options], env=ENV, check=False
    )
    assert ended.returncode == code, ended.stderr
    return (ended.stderr + ended.stdout).decode()


async def test_rooms_are_listed_and_a_deleted_one_frees_the_quota(tmp_path, line):  # noqa: F811
    folder, file = tmp_path / "keeper", tmp_path / "list"
    line += ["--invitations", str(file), "--files", "650K"]
    async with node(data_dir=str(tmp_path / "ada")) as ada:
        topics = [await groups.create(ada), await join(ada, **PUBLIC), await groups.create(ada, "stays")]
        invitations = [await invite(ada, topic, "keeper") for topic in topics]
        file.write_text("\n".join(invitations))
        async with keeper(*line):
            for topic in topics:
                picture = await share(ada, topic, PICTURE + topic.encode())
                assert await kept(ada, topic, picture) == "kept"
            listed = json.loads(await rooms(folder, "--json", "--invitations", file))["rooms"]
            assert {one["line"]: one["topic_id"] for one in listed} == dict(enumerate(topics, 1))
            assert all(one["files_bytes"] // 1000 == 200 and one["history_bytes"] for one in listed)
            assert "stop the keeper" in await rooms(folder, "--delete", topics[0], code=3)
        assert "first 10 digits" in await rooms(folder, "--delete", topics[0][:9], code=2)
        file.write_text(invitations[2])
        for topic in topics[:2]:
            assert "deleted" in await rooms(folder, "--delete", topic[:10].upper())
            assert not list(folder.rglob(f"*{topic[:32]}*"))
        assert not list(folder.glob("blobs/*.data"))
        assert [row.split()[0] for row in (await rooms(folder)).splitlines()] == ["room", topics[2][:10]]
        async with keeper(*line):
            assert await kept(ada, topics[2], await share(ada, topics[2], 2 * PICTURE)) == "kept"
            await ada.call("blob.remove", hash=picture["hash"])
            assert await fetch(ada, topics[2], picture) == PICTURE + topics[2].encode()
    assert "a member's profile" in await rooms(tmp_path / "ada", "--delete", topics[0], code=2)


async def test_invitations_that_an_email_has_wrapped(tmp_path):
    async with node() as ada:
        topics = [await groups.create(ada), await join(ada, **PUBLIC)]
        first, second = [textwrap.wrap(await invite(ada, topic, "keeper"), 72) for topic in topics]
    for between in ("\n", "\r\n", "\n> > ", "=\n", "\n\n  "):
        (tmp_path / "list").write_text(between.join([*first[:-1], *first, *second, "Regards"]))
        given = GivenTopics(str(tmp_path / "list"), ())
        assert [one.topic_id.hex() for one in given.topics] == topics
        cut, greeting = given.problems
        assert ("line 1: cut short" in cut, "begins with" in greeting) == (True, True)


@pytest.mark.parametrize("stays", [False, True])
async def test_when_its_shell_ends_a_keeper_says_so_or_keeps_running(tmp_path, line, stays):  # noqa: F811
    log, file = tmp_path / "log", tmp_path / "list"
    log.touch()
    file.touch()
    line += ["--invitations", str(file), *["--keep-running"] * stays]
    script = ("" if stays else "nohup ") + '"$@" >"$0" 2>&1 & echo $!; read line'
    async with await anyio.open_process(["sh", "-c", script, log, *line], env=ENV) as shell:
        pid = int(await shell.stdout.receive())
        try:
            await logged(log, '"ticket"')
            await shell.stdin.aclose()
            await shell.wait()
            if stays:
                os.kill(pid, signal.SIGHUP)
                file.write_text("# changed")
                await logged(log, "topics: 0 served")
                os.kill(pid, signal.SIGTERM)
            await logged(log, "ending: SIGTERM" if stays else "started it has ended; --keep-running")
        finally:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


async def test_a_first_start_on_a_terminal_is_a_few_plain_lines(tmp_path, line):  # noqa: F811
    plain = [word for word in line if word not in ("--log-level", "debug")]
    (ours, theirs), shown = os.openpty(), bytearray()
    os.set_blocking(ours, False)
    with open(ours, "rb", 0) as screen, open(theirs, "wb") as stderr:  # noqa: ASYNC230

        async def has_ended():
            shown.extend(screen.read(1 << 16) or b"")
            return b"SIGTERM" in shown

        async with node() as ada:
            topic = await groups.create(ada)
            (tmp_path / "list").write_text(await invite(ada, topic, "keeper"))
            async with keeper(*plain, "--invitations", tmp_path / "list", "--files", "1M", stderr=stderr):
                assert await kept(ada, topic, await share(ada, topic, PICTURE)) == "kept"
        await until(has_ended, "the last line")
    assert sorted(
        one.removeprefix("kukuri-sidecar serve keeper: ") for one in shown.decode().splitlines()
    ) == [
        "--invitations, line 1: not served yet: waiting for a member of the group to let this keeper in",
        "--invitations, line 1: served: a member has let this keeper into the group",
        "ending: SIGTERM",
        "keeping history, state and files; Ctrl-C ends it",
    ]
