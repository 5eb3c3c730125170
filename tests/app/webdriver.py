"""The part of W3C WebDriver that the tests of an app's page need, over HTTP."""

import base64
import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # the specification's key of an element reference
PATIENCE_S = 60.0


class Window:
    """One session: an app or browser that the driver at ``port`` starts and ends."""

    def __init__(self, port: int, capabilities: dict[str, Any]) -> None:
        self._url = f"http://127.0.0.1:{port}/session"
        wanted = {"capabilities": {"alwaysMatch": capabilities}}
        self._url += "/" + self._call("POST", "", wanted)["sessionId"]
        self.is_dead = False  # set by a test that kills the app: there is no session left to end

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if not self.is_dead:
            self._call("DELETE", "")

    def _call(self, verb: str, path: str, body: object = None) -> Any:
        request = urllib.request.Request(  # noqa: S310 - loopback
            self._url + path,
            method=verb,
            headers={"Content-Type": "application/json"},
            data=None if verb != "POST" else json.dumps(body or {}).encode(),
        )
        try:
            with urllib.request.urlopen(request, timeout=PATIENCE_S) as answer:  # noqa: S310
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{verb} {path}: {error.read().decode()}") from None

    def open(self, url: str) -> None:
        self._call("POST", "/url", {"url": url})

    def reload(self) -> None:
        self._call("POST", "/refresh")

    def size(self, width: int, height: int) -> None:
        self._call("POST", "/window/rect", {"x": 0, "y": 0, "width": width, "height": height})

    def run(self, script: str, *arguments: object) -> Any:
        """Run a script in the page and return its result."""
        return self._call("POST", "/execute/sync", {"script": script, "args": arguments})

    def find(self, selector: str) -> str:
        """Wait for an element, as a page draws its parts one after another."""
        query = {"using": "css selector", "value": selector}
        return str(self.wait(selector, lambda: self._call("POST", "/elements", query))[0][ELEMENT])

    def click(self, selector: str) -> None:
        self._call("POST", f"/element/{self.find(selector)}/click")

    def type(self, selector: str, text: str) -> None:
        """Type into an element; "\ue007" is Enter."""
        self._call("POST", f"/element/{self.find(selector)}/value", {"text": text})

    def text(self, selector: str = "body") -> str:
        return str(self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector))

    def wait(self, what: str, fits: Callable[[], object], patience_s: float = PATIENCE_S) -> Any:
        """Call ``fits`` repeatedly until it returns a true value; return that."""
        end = time.monotonic() + patience_s
        while not (result := fits()):
            if time.monotonic() > end:
                raise AssertionError(f"no {what} after {patience_s:.0f} s; the page says:\n{self.text()}")
            time.sleep(0.1)  # WebDriver has no events
        return result

    def wait_for(self, text: str, selector: str = "body") -> None:
        self.wait(f"“{text}”", lambda: text in self.text(selector))

    def photograph(self, path: Path) -> None:
        path.write_bytes(base64.b64decode(self._call("GET", "/screenshot")))
