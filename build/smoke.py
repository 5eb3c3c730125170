"""Start a frozen binary: its self-test, then one short exchange. Exits with 1 and a reason on failure."""

import json
import subprocess
import sys
import threading

TIMEOUT_S = 120  # a hang, not a busy or emulated machine


def main(binary: str) -> str | None:
    selftest = subprocess.run([binary, "--selftest"], capture_output=True, text=True, timeout=TIMEOUT_S)
    if selftest.returncode:
        return f"--selftest exited {selftest.returncode}: {selftest.stderr or selftest.stdout}"
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "ping"}) + "\n"
    pipe = subprocess.PIPE
    with subprocess.Popen([binary], stdin=pipe, stdout=pipe, stderr=pipe, text=True, bufsize=1) as talk:
        watchdog = threading.Timer(TIMEOUT_S, talk.kill)
        watchdog.start()
        try:
            # Stdin stays open until the answer, or the 1.5 s of an exit would include the start.
            talk.stdin.write(request)
            answer = talk.stdout.readline()
            _, errors = talk.communicate()
        finally:
            watchdog.cancel()
    if talk.returncode or json.loads(answer)["result"]["uptime_ms"] < 0:
        return f"ping: exit {talk.returncode}, {answer!r}, {errors!r}"
    return None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
