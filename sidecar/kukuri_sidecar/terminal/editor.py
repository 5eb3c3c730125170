"""The line editor of ``chat``. It prints incoming messages above the line that is being typed."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from prompt_toolkit import PromptSession

PROMPT = "› "
RESET_SCREEN_MODES = b"\x1b[?2004l\x1b[?25h"  # This ends bracketed paste and shows the cursor.
CTRL_Z = "\x1a"  # On Windows, a line with only this character ends the input.


class LineEditor:
    """Reads lines on the main thread while other threads print.

    We avoid prompt_toolkit's ``patch_stdout``, which turns raw mode off while it prints. A key pressed at
    that moment would be echoed twice, and a Ctrl-D would be lost.
    """

    def __init__(self) -> None:
        # Disable cursor position requests, which cause a delay on terminals that do not reply. Only
        # completion menus need them, and we show none.
        os.environ["PROMPT_TOOLKIT_NO_CPR"] = "1"
        prompt = PROMPT if PROMPT.encode(sys.stdout.encoding, "ignore") else "> "
        self._session: PromptSession[str] = PromptSession(prompt, enable_suspend=True)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._lock = threading.Lock()

    @contextmanager
    def reading(self) -> Iterator[Iterator[str]]:
        """Keep the terminal in raw mode during the ``with`` block, and provide the typed lines."""
        with ExitStack() as raw_mode, asyncio.Runner() as runner:

            def restore_and_terminate(*_: object) -> None:
                raw_mode.close()
                os.write(sys.stdout.fileno(), RESET_SCREEN_MODES)
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                signal.raise_signal(signal.SIGTERM)

            signal.signal(signal.SIGTERM, restore_and_terminate)
            raw_mode.enter_context(self._session.input.raw_mode())
            with self._lock:
                self._loop = runner.get_loop()
            try:
                yield self._lines(runner)
            finally:
                with self._lock:
                    self._loop = None
                    # Run the event loop once more, so that pending print callbacks are executed.
                    runner.run(asyncio.sleep(0))

    def print_above(self, write: Callable[[], None]) -> None:
        """Erase the typed text, call ``write``, and draw the text again. Any thread may call this."""
        with self._lock:
            if self._loop:
                self._loop.call_soon_threadsafe(self._redraw_after, write)
            else:
                write()

    def _redraw_after(self, write: Callable[[], None]) -> None:
        self._session.app.renderer.erase()
        write()
        self._session.app.invalidate()

    def _lines(self, runner: asyncio.Runner) -> Iterator[str]:
        try:
            while (text := runner.run(self._session.prompt_async())) != CTRL_Z:
                yield from text.split("\n")  # Pasted text can contain several lines.
        except EOFError:
            return
