"""Failures of commands: one sentence on stderr, and the exit code for the kind of error."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable

from kukuri_sidecar.terminal.host import RpcError, SidecarGone

EXIT_CODES = {"profile_in_use": 3, "identity_corrupt": 4, "internal_error": 70}
EXIT_REFUSED = 2  # arguments or configuration
EXIT_INTERNAL_ERROR = 70
EXIT_INTERRUPTED = 130  # as shells report Ctrl-C


def explained(command: Callable[[argparse.Namespace], int], arguments: argparse.Namespace) -> int:
    """Run the command; return its exit code, or that of its failure."""
    try:
        return command(arguments)
    except RpcError as exc:
        sys.stderr.write(f"kukuri-sidecar {arguments.command}: {exc}\n")
        return EXIT_CODES.get(exc.kind, EXIT_REFUSED)
    except SidecarGone as exc:
        sys.stderr.write(f"kukuri-sidecar {arguments.command}: {exc}\n")
        return EXIT_INTERNAL_ERROR
    except BrokenPipeError:  # the reader has closed the pipe, as `| head` does
        sys.stdout = open(os.devnull, "w")  # noqa: SIM115 - or the flush at exit would fail again
        return 0
    except KeyboardInterrupt:
        return 0 if arguments.command in ("watch", "chat") else EXIT_INTERRUPTED
