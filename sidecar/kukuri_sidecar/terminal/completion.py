"""``completion``: prints a script for bash, zsh or fish. At each Tab, the script starts us for the words."""

from __future__ import annotations

import argparse
import sys

import argcomplete

from kukuri_sidecar.terminal.arguments import make_parser


def run(arguments: argparse.Namespace) -> int:
    """Print the completion script for the requested shell."""
    if sys.platform == "win32" and arguments.shell != "fish":
        # Git Bash cannot pass the script's file descriptor 8 to a Windows program.
        sys.stdout.write("ARGCOMPLETE_USE_TEMPFILES=1\n")
    sys.stdout.write(argcomplete.shellcode(["kukuri-sidecar"], shell=arguments.shell))
    return 0


def answer_tab() -> None:
    """Give the shell the words that fit its command line, and end the process."""
    argcomplete.autocomplete(make_parser(), always_complete_options="long")
