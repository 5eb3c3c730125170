"""Turns a command's exception into a one-line message on stderr and an exit code."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.terminal.config_check import check_config
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.host import RpcError, SidecarGone
from kukuri_sidecar.terminal.screen import warn
from kukuri_sidecar.terminal.secret_files import read_storage_key
from kukuri_sidecar.terminal.session import read_text_arguments

EXIT_CODES = {"profile_in_use": 3, "identity_corrupt": 4, "internal_error": 70}
EXIT_REFUSED = 2  # the arguments or the configuration are invalid
EXIT_INTERNAL_ERROR = 70
EXIT_INTERRUPTED = 130  # 128 + SIGINT, the shell convention for Ctrl-C
_HINTS = {"profile_locked": "; give it with --storage-key-file or --ask-storage-key"}


def explained(command: Callable[[argparse.Namespace], int], arguments: argparse.Namespace) -> int:
    """Run the command and return its exit code; expected exceptions are converted to exit codes too."""
    prefix = f"kukuri-sidecar {arguments.command}" + (f" {arguments.mode}" if "mode" in arguments else "")
    try:
        read_text_arguments(arguments)
        if arguments.command not in ("completion", "backup", "restore"):
            check_config(arguments)
        if "storage_key" in arguments:
            arguments.storage_key = read_storage_key(arguments)
        return command(arguments)
    except UnusableInput as exc:
        warn(f"{prefix}: {exc}")
        return EXIT_REFUSED
    except RpcError as exc:
        is_named = exc.kind in ("file_error", "source_changed") and "name" in exc.details
        warn(
            f"{prefix}: {_worded(exc)}"
            + (f" ({exc.details['name']})" if is_named else _HINTS.get(exc.kind, ""))
        )
        return EXIT_CODES.get(exc.kind, EXIT_REFUSED)
    except SidecarError as exc:
        warn(f"{prefix}: {_worded(exc)}" + _HINTS.get(exc.kind, ""))
        return EXIT_CODES.get(exc.kind, EXIT_REFUSED)
    except SidecarGone as exc:
        for line in (*exc.stderr, f"{prefix}: {exc}"):
            warn(line)
        is_documented = exc.exit_code in (EXIT_REFUSED, *EXIT_CODES.values())
        return exc.exit_code if exc.exit_code and is_documented else EXIT_INTERNAL_ERROR
    except BrokenPipeError:  # the reader has closed the pipe, as `| head` does
        # Python flushes stdout when it exits. Redirect stdout, so that the flush does not fail again.
        sys.stdout = open(os.devnull, "w")  # noqa: SIM115 - must stay open until exit
        return 0
    except KeyboardInterrupt:
        return 0 if arguments.command in ("watch", "chat", "send", "expose", "forward") else EXIT_INTERRUPTED


def _worded(error: Exception) -> str:
    """Return the message, with the option of the command line in place of the param that it advises."""
    return str(error).replace("`check_secret: false`", "--no-check-secret")
