"""Writes the blocking Room and State of the Python client from the async ones. --check only compares."""

import re
import subprocess
import sys
from pathlib import Path

CLIENT = Path(__file__).resolve().parents[1] / "packages/python/kukuri_client"
RULES = {
    r"\basync (?=def |with |for )|\bawait ": "",
    r"Async(?=[A-Z])": "",
    r"__a(next|iter|enter|exit)__": r"__\1__",
    r"kukuri_client\.aio\.": "kukuri_client.",
    "for asyncio and trio": "for the blocking client",
}
# What threads do differently from tasks. Each text must occur exactly once in the async file.
DIFFERENCES = {
    "room.py": {
        "The listener may be async.": "The listener runs in a background thread.",
        "The handler may be async. Each call is a task, which is cancelled": (
            "Each call runs in a thread of its own. A handler with a parameter ``signal`` gets a\n"
            "        ``threading.Event`` that is set"
        ),
        "REQUEST_S, Handler": "REQUEST_S, Handler, Signal",
        "timeout_s: float = REQUEST_S": "timeout_s: float = REQUEST_S, signal: Signal | None = None",
        "Cancelling the caller cancels the request": "Setting the event ``signal`` cancels the request",
        "name, data, timeout_s, None)": "name, data, timeout_s, signal)",
        " Cancelling a read loses no message.": "",
    },
    "streams.py": {},
    "account.py": {},
    "notifications.py": {},
    "state.py": {
        " Cancelling a read loses nothing.": "",
        "from another task": "from another thread",
    },
}


def render(name: str) -> str:
    text = (CLIENT / "aio" / name).read_text(encoding="utf-8")
    for old, new in DIFFERENCES[name].items():
        if text.count(old) != 1:
            sys.exit(f"aio/{name} must have {old!r} once: update DIFFERENCES in build/blocking_client.py")
        text = text.replace(old, new)
    for pattern, new in RULES.items():
        text = re.sub(pattern, new, text)
    text = f"# Generated from aio/{name} by `make schema`. Do not edit.\n{text}"
    for tidy in (["check", "--select", "I", "--fix"], ["format"]):
        ruff = [sys.executable, "-m", "ruff", *tidy, "--quiet", "--stdin-filename", str(CLIENT / name)]
        text = subprocess.check_output(ruff, input=text, encoding="utf-8")
    return text


if __name__ == "__main__":
    for name in DIFFERENCES:
        if "--check" not in sys.argv:
            (CLIENT / name).write_text(render(name), encoding="utf-8", newline="\n")
        elif (CLIENT / name).read_text(encoding="utf-8") != render(name):
            sys.exit(f"kukuri_client/{name} differs from aio/{name}: edit the latter, and run make schema")
