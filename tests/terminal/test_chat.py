"""`chat --history` between real processes, and `chat` with the released `chat`."""

import json
import re
import time
from base64 import b64decode
from datetime import UTC, datetime
from itertools import permutations
from pathlib import Path

import anyio
import pytest

from kits.terminal_kit import run, terminal
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.terminal.chat_history import PAGE_MESSAGES, in_authors_order
from peers import released
from peers.sidecar import RpcError, node
from sim.town import host as town_host
from sim.town.town import run as run_town

CHAT = ("chat", "holiday")
WITH_HISTORY = (*CHAT, "--history")
TICKET = r"--peer (endpoint\w+)\W"


def messages_in(output: str) -> list[str]:
    """Return "name: text" for each line that shows a message with its time."""
    uncoloured = re.sub(r"\x1b\[[0-9;]*[mK]", "", output)
    return [f"{name}: {text}" for name, text in re.findall(r"\d\d:\d\d (\w+)  ([^\r\n]*)", uncoloured)]


@pytest.mark.long
def test_a_newcomer_reads_what_was_said_before_also_after_a_restart(tmp_path: Path) -> None:
    as_cy = (*WITH_HISTORY, "--name", "cy", "--data-dir", str(tmp_path))
    said = ["bob: hi", "bob: hi", "bob: bye"]
    with terminal(*WITH_HISTORY, "--name", "ann") as ann:
        via_ann = ("--peer", ann.until(TICKET)[1])
        assert run(*WITH_HISTORY, "--name", "bob", *via_ann, said="hi\nhi\nbye\n").returncode == 0
        ann.until("bob.*bye")
        with terminal(*as_cy, *via_ann) as cy:
            cy.until("-- now --")
            cy.type("missed him\n")
            ann.until("cy.*missed him")
            cy.type("\x04")
            assert cy.end() == 0
            assert messages_in(cy.seen) == said
        assert run(*WITH_HISTORY, "--name", "dee", *via_ann, said="anybody?\n").returncode == 0
        ann.until("dee.*anybody")
        said += ["cy: missed him", "dee: anybody?"]
        with terminal(*as_cy, *via_ann) as cy:
            cy.until("dee.*anybody")
            cy.type("\x04")
            assert cy.end() == 0
            assert messages_in(cy.seen) == said
        ann.type("\x04")
        assert ann.end() == 0
        # A line sent right after joining may reach her as history, which is printed after live lines.
        assert sorted(messages_in(ann.seen)) == sorted(said)
    alone = run(*as_cy, TZ="UTC").stdout
    assert messages_in(alone) == said
    first = next(
        one for one in map(json.loads, run(*as_cy, "--json").stdout.splitlines()) if one["type"] == "history"
    )
    assert f"{datetime.fromtimestamp(first['author_time_ms'] / 1000, UTC):%H:%M} bob  hi" in alone


@pytest.mark.long
def test_a_history_of_about_one_page_is_read_whole(tmp_path: Path) -> None:
    as_bob = (*WITH_HISTORY, "--json", "--data-dir", str(tmp_path))
    said: list[str] = []
    with terminal(*WITH_HISTORY) as ann:
        ticket = ann.until(TICKET)[1]
        for count in (PAGE_MESSAGES - 1, 1, 1, 0):
            lines = [f"line {len(said) + index}." for index in range(count)]
            bob = run(*as_bob, "--peer", ticket, said="\n".join(lines))
            assert bob.returncode == 0, bob.stdout + bob.stderr
            kept = [one for one in map(json.loads, bob.stdout.splitlines()) if one["type"] == "history"]
            assert [json.loads(b64decode(one["payload_b64"]))["text"] for one in kept] == said
            said += lines
            ann.until(re.escape(said[-1]))


@pytest.mark.long
def test_a_long_history_is_shown_page_by_page_and_survives_a_run_without_forever(tmp_path: Path) -> None:
    said = [f"ann: line {number}." for number in range(2 * PAGE_MESSAGES + 1)]
    as_bob = (*CHAT, "--data-dir", str(tmp_path))
    with terminal(*CHAT, "--forever") as keeper:
        via = ("--peer", keeper.until(TICKET)[1])
        lines = "\n".join(one.removeprefix("ann: ") for one in said)
        assert run(*CHAT, "--name", "ann", *via, said=lines).returncode == 0
        with terminal(*as_bob, "--forever", *via) as bob:
            bob.until(r"(?s)(?=.*-- caught up --)(?=.*line 100\.).*older messages arrived")
            assert messages_in(bob.seen) == said[-PAGE_MESSAGES:]
            bob.type("/more\n/more\n")
            bob.until("nothing older")
            assert messages_in(bob.seen)[PAGE_MESSAGES:] == [*said[1:-PAGE_MESSAGES], said[0]]
            bob.type("\x04")
            assert bob.end() == 0
    with terminal(*as_bob, "--history", "--invite", "member") as bob:
        bob.until("/more shows older messages")
        assert messages_in(bob.seen) == said[-PAGE_MESSAGES:]
        assert decode_invitation(bob.until(r"(kukuritopic\w+)\W")[1]).forever_bytes == 1 << 30
        bob.type("\x04")
        assert bob.end() == 0
    assert messages_in(run(*as_bob, "--history").stdout) == said


@pytest.mark.long
def test_it_says_that_members_hold_older_messages() -> None:
    async def main() -> None:
        async with node() as host:
            topic = (await host.call("topic.join", topic=CHAT[1], mode="signed", history={}))["topic_id"]
            for payload in (b"one", b"two", b"three"):
                await host.publish(topic, payload, if_isolated="queue")
            async with node() as inviter:
                await inviter.join(topic, mode="signed", history={"max_messages": 2})
                invitation = (await inviter.call("topic.invite", topic_id=topic))["invitation"]
            with terminal("chat", invitation, "--peer", host.address) as bob:
                await anyio.to_thread.run_sync(bob.until, "members hold older messages")

    anyio.run(main)


@pytest.mark.long
def test_undo_takes_back_the_last_line_for_everybody(tmp_path: Path) -> None:
    as_bob = (*WITH_HISTORY, "--name", "bob", "--data-dir", str(tmp_path))
    with terminal(*WITH_HISTORY) as ann:
        via_ann = ("--peer", ann.until(TICKET)[1])
        assert run(*as_bob, *via_ann, said="stays\noops\n").returncode == 0
        ann.until("bob.*oops")
        ann.type("/undo\n")
        ann.until("no recent message to take back")
        with terminal(*as_bob, *via_ann) as bob:
            bob.until("-- now --")
            bob.type("typo\n")
            ann.until("bob.*typo")
            bob.type("/undo\n/UNDO\n")
            ann.until(r"(?s)(taken back by its author: the line of \d\d:\d\d bob.*){2}")
            bob.type("\x04")
            assert bob.end() == 0
        with terminal(*WITH_HISTORY, *via_ann) as cy:
            cy.until("(?s)(?=.*-- caught up --).*stays")
            assert messages_in(cy.seen) == ["bob: stays"]
    assert messages_in(run(*as_bob).stdout) == ["bob: stays"]
    assert "/undo needs --history" in run(*CHAT, said="/undo\n").stdout


@pytest.mark.long
def test_json_lines_of_live_messages_keep_their_fields() -> None:
    async def main() -> None:
        async with node() as host, node() as plain:
            topic = (await host.call("topic.join", topic=CHAT[1], mode="signed"))["topic_id"]
            await plain.join(topic, host.address, mode="signed")
            await host.wait("topic.neighbor_up")
            with terminal(*WITH_HISTORY, "--json", "--peer", host.address) as bob:
                await anyio.to_thread.run_sync(bob.until, '"topic.synced"')
                await host.publish(topic, b"hello")
                line = await anyio.to_thread.run_sync(bob.until, r'\{.*"topic.message".*\}\r')
            printed, event = json.loads(line[0]), await plain.wait("topic.message")
            assert printed.keys() >= event.keys()
            own = ("seq", "ts_ms", "round", "delivered_from")
            assert all(printed[key] == value for key, value in event.items() if key not in own)

    anyio.run(main)


@pytest.mark.parametrize(
    "rows",
    [
        pytest.param([("ben", 1, 7, 10), ("ada", 1, 1, 20), ("ben", 1, 8, 30)], id="two authors"),
        pytest.param([("ada", 1, 1, 10), ("ada", 1, 2, 10), ("ben", 1, 1, 10)], id="one millisecond"),
        pytest.param([("ada", 1, 1, 30), ("ada", 1, 2, 10), ("ben", 1, 1, 40)], id="clock set back"),
        pytest.param([("ada", 9, 5, 10), ("ada", 2, 1, 20), ("ada", 2, 2, 30)], id="author restarted"),
    ],
)
def test_the_order_is_the_authors(rows: list[tuple[str, int, int, int]]) -> None:
    fields = ("author", "author_session", "author_seq", "author_time_ms")
    said = [dict(zip(fields, row, strict=True)) for row in rows]
    for arrivals in permutations(said):
        assert in_authors_order(arrivals) == said


def test_a_message_with_a_sort_time_stands_there() -> None:
    times = [{"sort_time_ms": 0, "author_time_ms": 80}, {"sort_time_ms": 0, "author_time_ms": 90}]
    said = [
        {"author": author, "author_session": 1, "author_seq": 1, **one}
        for author, one in zip("cba", [*times, {"author_time_ms": 10}], strict=True)
    ]
    assert in_authors_order(reversed(said)) == said


@pytest.mark.long
def test_members_have_names_and_commands_are_not_sent() -> None:
    with terminal(*CHAT, "--name", "ann") as ann:
        with terminal(*CHAT, "--name", "ben\x1b[2Jji", "--peer", ann.until(TICKET)[1]) as ben:
            ann.until(r"\+ ben \[2Jji")
            ben.until(r"\+ ann")
            ben.type("/WHO \n/help\n/whoo\n/etc/hosts\n /helpful\n")
            ben.until(r"here: you, ann \(\w{10}\)")
            ben.until("/who lists who is here")
            ben.until("not sent: /whoo is no command.*space")
            ann.until("(?s)/etc/hosts.*/helpful")
            assert re.findall("/who|/help", ann.seen.partition("+ ben")[2], re.IGNORECASE) == ["/help"]
            ben.type("\x04")
            assert ben.end() == 0
        ann.until(r"- ben ")


def test_the_bare_program_says_what_it_waits_for() -> None:
    with terminal() as screen:
        screen.type(screen.until(r"waits for JSON-RPC[^{]*(\{.*\})")[1] + "\n")
        screen.until('"uptime_ms"')


def test_a_neighbour_that_neither_signs_nor_names_itself_is_heard_and_listed() -> None:
    async def program(ticket: str, ann) -> None:
        async with node() as host:
            joined = await host.call("topic.join", topic=CHAT[1], mode="raw", bootstrap=[ticket])
            await host.publish(joined["topic_id"], b"plain bytes", if_isolated="queue")
            await anyio.to_thread.run_sync(ann.until, r"(?s)(?=.*plain bytes).*\+ [0-9a-f]{10}")

    with terminal(*CHAT, "--name", "ann") as ann:
        anyio.run(program, ann.until(TICKET)[1], ann)


def test_plain_chat_and_a_signed_program_hear_each_other() -> None:
    async def program(ticket: str, ann) -> None:
        async with node() as host:
            joined = await host.call("topic.join", topic=CHAT[1], mode="signed", bootstrap=[ticket])
            await host.publish(joined["topic_id"], b"from a guide", if_isolated="queue")
            await anyio.to_thread.run_sync(ann.until, "from a guide")
            ann.type("heard you\n")
            (payload,) = await host.wait_messages(joined["topic_id"], 1)
            assert json.loads(payload) == {"name": "ann", "text": "heard you"}

    with terminal(*CHAT, "--name", "ann") as ann:
        anyio.run(program, ann.until(TICKET)[1], ann)


def test_a_visitor_holds_nothing_for_an_author_until_it_has_a_profile(tmp_path: Path) -> None:
    async def author() -> None:
        async with node(data_dir=str(tmp_path / "ada")) as ada:
            topic = (await ada.call("topic.join", topic=CHAT[1], history={}))["topic_id"]
            await ada.publish(topic, b"the only copy", if_isolated="queue")
            visit = (*WITH_HISTORY, "--peer", ada.address)

            with terminal(*visit) as visitor:
                await anyio.to_thread.run_sync(visitor.until, "the only copy")
                findings = (await ada.call("topic.diagnose", topic_id=topic, timeout_ms=0))["findings"]
                assert "no_profile" in [one["code"] for one in findings]
                assert (await ada.call("topic.sync", topic_id=topic, sent=True, timeout_ms=1_000))["unsent"]
            with pytest.raises(RpcError) as refusal:
                await ada.call("topic.leave", topic_id=topic)
            assert refusal.value.details["reasons"] == ["unsent"]

            with terminal(*visit, "--data-dir", str(tmp_path / "visitor")):
                assert not (await ada.call("topic.sync", topic_id=topic, sent=True, timeout_ms=30_000))[
                    "unsent"
                ]
                await ada.call("topic.leave", topic_id=topic)

    anyio.run(author)


@pytest.mark.long
def test_chat_talks_with_the_released_chat() -> None:
    with terminal(*CHAT, "--name", "old", program=released.command()) as old:
        via_old = ("--name", "new", "--peer", old.until(TICKET)[1])
        with terminal(*CHAT, *via_old) as new:
            new.type("hello\n")
            old.until("new.*hello")
            old.type("welcome\n")
            new.until("old.*welcome")
            new.type("\x04")
            assert new.end() == 0
        with terminal(*WITH_HISTORY, *via_old) as new:
            new.type("signed\n")
            old.until("new.*signed")
            old.type("unsigned\n")
            new.until("old.*unsigned")


@pytest.mark.long
def test_history_keeps_the_messages_of_a_released_chat_that_signs() -> None:
    with terminal(*WITH_HISTORY) as ann:
        via_ann = ("--peer", ann.until(TICKET)[1])
        as_old = (*CHAT, "--name", "old", *via_ann)
        with terminal(*as_old, program=released.command(), KUKURI_SIDECAR_GOSSIP__MODE="signed") as old:
            old.type("hello\n")
            ann.until("old.*hello")
            with terminal(*WITH_HISTORY, *via_ann) as cy:
                cy.until("-- now --")
                assert messages_in(cy.seen) == ["old: hello"]


def test_hours_delete_older_messages_only_with_discard(tmp_path: Path, seed: int) -> None:
    async def write_two_days_ago(town):
        town.skip_days((time.time() - town.unix_s) / 86_400 - 2)
        async with town_host.node(town, data_dir=tmp_path) as ann:
            joined = await ann.call("topic.join", topic="holiday", mode="signed", history={"forever": True})
            await ann.publish(joined["topic_id"], b"long ago", if_isolated="queue")

    run_town(write_two_days_ago, seed)
    (tmp_path / "host-key.id").unlink()  # The town supplies the key, and `chat` makes its own.
    lower = (*CHAT, "--hours", "1", "--data-dir", str(tmp_path))
    kept = run(*lower)
    assert ("long ago" in kept.stdout, "add --discard" in kept.stderr) == (True, True)
    lowered = run(*lower, "--discard")
    assert (lowered.returncode, "long ago" in lowered.stdout, "--discard" in lowered.stderr) == (
        0,
        False,
        False,
    )
