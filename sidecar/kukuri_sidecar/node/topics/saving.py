"""The outcome of an entry of ours that no neighbour takes, which exists only once it is saved."""

from __future__ import annotations

from contextlib import suppress

import anyio

from kukuri_sidecar.errors import StorageError


class Saving:
    """States: saving -> saved, or saving -> failed. Of a failed entry nothing is stored, shown or sent."""

    def __init__(self) -> None:
        self.has_ended = False
        self.error: StorageError | None = None
        self._ended = anyio.Event()

    def end(self, error: StorageError | None) -> None:
        """Wake the caller."""
        self.has_ended, self.error = True, error
        self._ended.set()

    async def wait(self) -> None:
        """Raise StorageError unless it is saved. A commit cannot be called back, so this ignores a cancel."""
        while not self.has_ended:
            with anyio.CancelScope(shield=True), suppress(anyio.get_cancelled_exc_class()):
                await self._ended.wait()
        if self.error:
            raise self.error
