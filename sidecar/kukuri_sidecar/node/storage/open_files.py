"""Chooses which databases to close, so that the node as a whole keeps few open."""

from __future__ import annotations

from typing import Any

QUIET_FILES = 12  # So many files stay open besides the busy ones.
# An opening takes up to 1 ms. A file that needs so many in a short time is busy, and worth its memory.
# Meeting a neighbour takes fewer, or sixty groups would keep 6 MB more open for nothing.
BUSY_OPENINGS = 16


class OpenFiles(dict[Any, None]):
    """Each ``SqliteFile`` that is open for one kind of use, the most recently used last.

    Only one thread adds files, but the other may remove them.
    """

    def __init__(self) -> None:
        super().__init__()
        self.max_quiet = QUIET_FILES
        self._openings: dict[str, int] = {}

    def use(self, file: Any) -> None:
        """Make a file the most recently used."""
        if file not in self:
            self._openings[file.name] = self._openings.get(file.name, 0) + 1
        self.pop(file, None)
        self[file] = None

    def surplus(self, max_files: int) -> list[Any]:
        """Return the files to close before another is opened."""
        files = list(self)
        if len(files) < min(max_files, self.max_quiet):
            return []
        if max_files <= self.max_quiet:
            return files[: len(files) + 1 - max_files]
        quiet = [one for one in files if self._openings.get(one.name, 0) < BUSY_OPENINGS]
        closed = quiet[: max(0, len(quiet) + 1 - self.max_quiet)]
        rest = [one for one in files if one not in closed]
        return closed + rest[: max(0, len(rest) + 1 - max_files)]

    def age(self) -> None:
        """Forget the openings so far, except that a busy file stays busy while it is open."""
        openings = self._openings
        self._openings = {
            one.name: BUSY_OPENINGS for one in list(self) if openings.get(one.name, 0) >= BUSY_OPENINGS
        }
