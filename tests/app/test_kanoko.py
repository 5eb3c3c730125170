"""`make app-test`: the example app, compiled by cargo and run headless."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from app.kanoko import SIDECAR, goes, invoke, private_dht, screen, sidecar_of, window
from app.webdriver import Window

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.timeout(300)]
TOPIC = "allotment gardens"


@pytest.fixture(scope="module")
def display() -> Iterator[str]:
    with screen() as name:
        yield name


@pytest.fixture(scope="module")
def network() -> Iterator[dict[str, str]]:
    with private_dht() as env:
        yield env


def join(one: Window, topic: str = TOPIC) -> None:
    one.wait("page", lambda: one.text("h1"))
    one.type("#first", f"{topic}\ue007")
    one.wait_for(topic, "header.topic")


def say(one: Window, text: str) -> None:
    one.type(".composer textarea", f"{text}\ue007")
    one.wait_for(text, ".messages")


def test_two_windows_meet_by_a_topics_name_and_talk(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with ExitStack() as stack:
        ada, ben = (stack.enter_context(window(display, tmp_path / name, network)) for name in ("ada", "ben"))
        for one in (ada, ben):
            join(one)
        for one in (ada, ben):
            one.wait_for("Linked to 1 person", "header.topic")
        say(ada, "Are the beans up yet?")
        ben.wait_for("Are the beans up yet?", ".messages")
        say(ben, "Since Tuesday, 火曜日から.")
        ada.wait_for("Since Tuesday, 火曜日から.", ".messages")
        ada.wait("acknowledgement", lambda: "on its way" not in ada.text(".messages"))

        # After a reload the page gets past messages from the sidecar.
        ada.run("localStorage.clear(); Storage.prototype.setItem = () => {}")
        ada.reload()
        ada.wait_for("Since Tuesday, 火曜日から.", ".messages")
        say(ben, "The radishes, too.")
        ada.wait_for("The radishes, too.", ".messages")
        assert ada.text(".messages").count("Since Tuesday") == 1


def test_a_newcomer_reads_what_was_said_before_also_after_a_restart(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    said = ["Beans?", "Not yet.", "Radishes, then."]

    def shows_all(one: Window) -> None:
        script = "return Array.from(document.querySelectorAll('.message p'), (line) => line.innerText)"
        one.wait("history", lambda: one.run(script) == said)

    chat, env, pipe = [SIDECAR, "chat", TOPIC, "--history"], os.environ | network, subprocess.PIPE
    with subprocess.Popen(chat, stdin=pipe, stdout=pipe, text=True, env=env) as keeper:
        assert keeper.stdout is not None
        ticket = next(line for line in keeper.stdout if "--peer" in line).split()[-1]
        subprocess.run([*chat, "--peer", ticket], input="\n".join(said), text=True, env=env, check=True)
        with window(display, tmp_path / "cy", network) as cy:
            # The page saves nothing, so after the restart only the sidecar can know the messages.
            cy.run("Storage.prototype.setItem = () => {}")
            join(cy)
            shows_all(cy)
            cy.wait_for("Said before you came", ".messages")
            sidecar = sidecar_of(cy)
            cy.wait("topic on disk", (tmp_path / "cy/dev.kukuri.kanoko/kukuri/topics.json").exists)
    assert goes(sidecar)
    with window(display, tmp_path / "cy", network) as cy:
        cy.wait_for(TOPIC, ".topics")
        cy.click(".topics a")
        shows_all(cy)


def test_a_killed_app_leaves_no_process(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        sidecar = sidecar_of(one)
        app = int(Path(f"/proc/{sidecar}/stat").read_text().rsplit(")", 1)[1].split()[1])
        os.kill(app, signal.SIGKILL)
        one.is_dead = True
        assert goes(app)
        assert goes(sidecar)


def test_a_closed_window_ends_the_sidecar(display: str, network: dict[str, str], tmp_path: Path) -> None:
    with window(display, tmp_path, network) as one:
        sidecar = sidecar_of(one)
    assert goes(sidecar)


def test_a_killed_sidecar_comes_again_with_its_topics(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        join(one)
        saved = tmp_path / "dev.kukuri.kanoko" / "kukuri" / "topics.json"  # saved within 5 s
        one.wait("topic on disk", saved.exists)
        first = sidecar_of(one)
        os.kill(first, signal.SIGKILL)
        one.wait("successor", lambda: sidecar_of(one) != first)
        one.wait("topic", lambda: TOPIC in one.text(".topics"))


def test_the_page_may_only_do_what_its_capability_says(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with window(display, tmp_path, network) as one:
        sidecar_of(one)
        assert "uptime_ms" in invoke(one, "call", method="ping", params={})
        for method in ("provider.register", "shutdown", "no.such"):
            assert invoke(one, "call", method=method, params={})["refused"]["kind"] == "not_allowed"
        feed = invoke(one, "subscribe", name="wrong", filter={"types": 5})
        assert invoke(one, "next", feed=feed)["refused"]["kind"] == "invalid_params"
