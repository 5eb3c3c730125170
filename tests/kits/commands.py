"""Terminal commands that keep running, on loopback."""

import os
import re
import signal
import subprocess
import threading
from contextlib import contextmanager

from peers.sidecar import DEADLINE_S, ROOT, command

OFF = ("NET__BIND_V6", "ENABLE_DHT", "ENABLE_DNS", "ENABLE_PKARR", "ENABLE_LOCAL")
ENV = {
    **os.environ,
    **{f"KUKURI_SIDECAR_{name}": "off" if "BIND" in name else "false" for name in OFF},
    "KUKURI_SIDECAR_NET__BIND_V4": "127.0.0.1:0",
    "KUKURI_SIDECAR_RELAY__URLS": "",
    "PYTHONPATH": str(ROOT / "sidecar"),
}


class Running:
    """A process whose stdout and stderr are read into ``seen``."""

    def __init__(self, process):
        self.process, self.seen, self._grown = process, "", threading.Condition()
        self.reader = threading.Thread(target=self._read)
        self.reader.start()

    def _read(self):
        for line in self.process.stdout:
            with self._grown:
                self.seen += line
                self._grown.notify_all()

    def until(self, pattern):
        with self._grown:
            found = self._grown.wait_for(lambda: re.search(pattern, self.seen), DEADLINE_S)
        assert found, self.seen
        return found

    def end(self, *, interrupt=False):
        """Return the exit code."""
        if interrupt:
            self.process.send_signal(signal.SIGINT)
        self.process.wait(DEADLINE_S)
        self.reader.join()
        return self.process.returncode


@contextmanager
def running(*arguments, program=None, cwd=None, **env):
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    line = [*(program or command()), *map(str, arguments)]
    # A run in the background of a shell would pass on that Ctrl-C is ignored.
    pipes["preexec_fn"] = lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)
    with subprocess.Popen(line, env=ENV | env, cwd=cwd, encoding="utf-8", **pipes) as process:
        one = Running(process)
        try:
            yield one
        finally:
            process.kill()
            one.reader.join()
