"""Typing into ``chat`` on a pseudo terminal."""

import signal

import pytest

from kits.terminal_kit import terminal
from peers.sidecar import command
from terminal.test_chat import CHAT, TICKET

termios = pytest.importorskip("termios")

GARDEN = "\u5ead"
LEFT = "\x02"  # This is Ctrl-B, because arrow keys do not reach the editor under Wine.
BACKSPACE, CTRL_C, CTRL_D = "\x7f", "\x03", "\x04"


def chat(*arguments: str):
    return terminal(*CHAT, *arguments, program=command(frozen=True), LC_ALL="C.UTF-8")


@pytest.mark.long
def test_a_half_typed_line_survives_an_incoming_message() -> None:
    with chat("--name", "ann") as ann, chat("--name", "bob", "--peer", ann.until(TICKET)[1]) as bob:
        ann.type(f"half{GARDEN}{GARDEN}!{LEFT}")
        ann.until("!")
        bob.until(TICKET)
        bob.type("knock\r")
        ann.until(f"(?s)knock.*half{GARDEN}{GARDEN}!")
        ann.type(f"{BACKSPACE}whole\r{CTRL_D}")
        bob.until(f"ann.*half{GARDEN}whole!")
        assert ann.end() == 0


def test_ctrl_c_counts_the_pasted_lines_that_still_wait() -> None:
    with chat() as ann:
        ann.until(TICKET)
        ann.type(f"\x1b[200~one\r\n\r\ntwo\x1b[201~\r{CTRL_C}")
        assert ann.end() == 1
        assert "2 lines were not delivered" in ann.seen


def test_sigterm_restores_the_terminal() -> None:
    with chat() as ann:
        ann.until(TICKET)
        ann.type("!")
        ann.until("!")
        assert not termios.tcgetattr(ann.fd)[3] & termios.ECHO
        ann.process.terminate()
        assert ann.end() == -signal.SIGTERM
        assert termios.tcgetattr(ann.fd)[3] & termios.ECHO
        assert "Traceback" not in ann.seen
