"""Turns a command's exception into a one-line message on stderr and an exit code."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable

from kukuri_sidecar.terminal.host import RpcError, SidecarGone

EXIT_CODES = {"profile_in_use": 3, "identity_corrupt": 4, "internal_error": 70}
EXIT_REFUSED = 2  # the arguments or the configuration are invalid
EXIT_INTERNAL_ERROR = 70
EXIT_INTERRUPTED = 130  # 128 + SIGINT, the shell convention for Ctrl-C


def explained(command: Callable[[argparse.Namespace], int], arguments: argparse.Namespace) -> int:
    """Run the command and return its exit code; expected exceptions are converted to exit codes too."""
    try:
        return command(arguments)
    except RpcError as exc:
        sys.stderr.write(f"kukuri-sidecar {arguments.command}: {exc}\n")
        return EXIT_CODES.get(exc.kind, EXIT_REFUSED)
    except SidecarGone as exc:
        sys.stderr.write(f"kukuri-sidecar {arguments.command}: {exc}\n")
        return EXIT_INTERNAL_ERROR
    except BrokenPipeError:  # the reader has closed the pipe, as `| head` does
        sys.stdout = open(os.devnull, "w")  # noqa: SIM115 - keeps the flush at exit from failing too
        return 0
    except KeyboardInterrupt:
        return 0 if arguments.command in ("watch", "chat") else EXIT_INTERRUPTED
