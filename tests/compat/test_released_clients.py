"""Programs on the released clients work with our sidecar."""

import json
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import anyio
import pytest
from kukuri_client import TestNetwork

from e2e.hosts import new_topic
from life.hosts import Clock, Host, Product
from peers import released
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command, node

pytestmark = pytest.mark.long

HERE = Path(__file__).parent
PLAIN_HOSTS = [["node", f"{HERE}/plain_host.mjs"], [sys.executable, f"{HERE}/plain_host.py"]]


@pytest.mark.anyio
@pytest.mark.parametrize("commit", released.WITHOUT_ROOMS, ids=lambda commit: commit[:7])
async def test_a_client_without_rooms_calls_hears_and_closes(commit: str) -> None:
    packages = await anyio.to_thread.run_sync(released.folder_of, commit) / "packages"

    async def answer(topic: str) -> None:
        assert await friend.wait_messages(topic, 1) == [b"ping"]
        await friend.publish(topic, b"pong")

    async with node() as friend, anyio.create_task_group() as tasks:
        for program in PLAIN_HOSTS:
            await friend.join(topic := new_topic(), mode="signed")
            tasks.start_soon(answer, topic)
            env = os.environ | {"PYTHONPATH": f"{ROOT}/sidecar", "TOPIC": topic, "PEER": friend.address}
            with anyio.fail_after(2 * DEADLINE_S):
                line = [*program, str(packages), json.dumps(LOOPBACK), *command()]
                done = await anyio.run_process(line, env=env, stderr=None)
            assert done.stdout.split() == [b"unknown_topic", b"pong", b"0"]


def wait(is_true: Callable[[], Any]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.skipif(sys.platform != "linux", reason="the hosts of a life need it")
@pytest.mark.parametrize("languages", [("node", "python"), ("python", "node")], ids="-".join)
def test_rooms_talk_share_and_come_back(languages: tuple[str, str], tmp_path: Path) -> None:
    clients, ours = Product.of(released.THIRD), Product().command(Clock(tmp_path / "clock"))
    ada, ben = (Host(tmp_path / language, language, clients, ours) for language in languages)

    def talk(topic: str, word: str) -> None:
        for one, other, name in ((ada, ben, "Ada"), (ben, ada, "Ben")):
            wait(lambda: other.ask("rooms")[topic]["members"].get(one.id) == {"name": name})  # noqa: B023
            sent = one.ask("send", topic_id=topic, data=word)
            wait(lambda: sent in [heard["id"] for heard in other.ask("rooms")[topic]["heard"]])  # noqa: B023

    with TestNetwork(ours) as network, ExitStack() as stack:
        for host in (ada, ben):
            stack.callback(host.close)
            host.start(network.config)
        options = {"history": True, "remember": True, "me": {"name": "Ada"}}
        lobby = ada.ask("join", which="lobby", options=options)["topic_id"]
        staff = ada.ask("join", which="staff", options=options | {"password": "correct horse"})["topic_id"]
        vault = ada.ask("join", which="vault", options={"key": bytes(range(32)).hex()})["topic_id"]
        for which in ("lobby", ada.ask("invite", topic_id=staff, role="member")):
            ben.ask("join", which=which, options={"history": True, "me": {"name": "Ben"}})
        keeping = ben.ask("join", which=ada.ask("invite", topic_id=vault, role="keeper"), options={})
        assert (keeping["topic_id"], keeping["access"]) == (vault, "keeper")
        for topic in (lobby, staff):
            talk(topic, "hello")
            file = ada.ask("share", topic_id=topic, text=topic)
            assert ben.ask("fetch", topic_id=topic, file=file) == topic

        ben.kill_sidecar()
        wait(lambda: [room["rejoins"] for room in ben.ask("rooms").values()] == [1, 1, 1])
        ada.close()
        ada.start(network.config)
        rooms = ada.ask("remembered", options={"history": True, "me": {"name": "Ada"}})
        assert {room["topic_id"]: room["access"] for room in rooms} == {lobby: "public", staff: "private"}
        for topic in (lobby, staff):
            talk(topic, "again")
            assert len(ada.call("topic.history", topic_id=topic)["messages"]) == 5
            ada.ask("leave", topic_id=topic)
        assert ada.call("topic.list")["topics"] == []


@pytest.mark.skipif(sys.platform != "linux", reason="a shell script stands for the program")
@pytest.mark.parametrize("language", ["node", "python"])
def test_the_clients_of_0_6_0_pass_their_own_tests_of_accounts(language: str, tmp_path: Path) -> None:
    folder, program, mark = released.folder_of(released.EIGHTH), tmp_path / "sidecar", tmp_path / "started"
    ours = shlex.join(["env", f"PYTHONPATH={ROOT}/sidecar", *command()])
    program.write_text(f'#!/bin/sh\ntouch {shlex.quote(str(mark))}\nexec {ours} "$@"\n')
    program.chmod(0o755)
    options = ["-m", "not long", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/inner"]
    line = {
        "node": ["node", "packages/node/test/account.test.mjs"],
        "python": [sys.executable, "-m", "pytest", *options, "tests/packages/test_python_account.py"],
    }[language]
    env = {name: value for name, value in os.environ.items() if not name.startswith(("KUKURI_", "PYTEST_"))}
    env |= {"KUKURI_SIDECAR_BIN": str(program), "KUKURI_TEST_GUARD": "1", "KUKURI_TEST_REAL_STARTS": "1"}
    env["PYTHONPATH"] = f"{folder}/packages/python:{released.python_path(folder)}"
    subprocess.run(line, cwd=folder, env=env, check=True, timeout=10 * DEADLINE_S)
    assert mark.exists()


@pytest.mark.parametrize(
    ("commit", "file", "name"),
    [
        (released.THIRD, "kept", "without the state"),
        (released.FOURTH, "group", "beside"),
        (released.FIFTH, "group", "beside"),
    ],
    ids=["without state", "in a group", "0.3.0"],
)
def test_the_released_yjs_provider_shares_a_document_with_ours(commit: str, file: str, name: str) -> None:
    release = {"folder": str(released.folder_of(commit)), "command": released.command(commit=commit)}
    line = ["node", f"--test-name-pattern={name}", f"{ROOT}/host-example/yjs/test/{file}.test.mjs"]
    subprocess.run(line, env=os.environ | {"KUKURI_TEST_RELEASE": json.dumps(release)}, check=True)
