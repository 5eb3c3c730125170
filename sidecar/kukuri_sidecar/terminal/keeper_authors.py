"""The files of ``serve keeper --refuse`` and ``--favour``, and their changes."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.peers.authors import MAX_FAVOURED, MAX_REFUSED, AuthorLists, Authors
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.keeper_topics import WatchedFile
from kukuri_sidecar.terminal.secret_files import read_invitation_lines
from kukuri_sidecar.wire.pasted import clean_peer
from kukuri_sidecar.wire.ticket import parse_peer


class _AuthorFile(WatchedFile):
    """One id a line. A file with an unusable line counts as a whole, so that a slip drops no other id."""

    def __init__(self, path: str | None, option: str, what: str, most: int) -> None:
        self.ids: frozenset[bytes] = frozenset()
        self.what, self._most = what, most
        super().__init__(path, option, f"the {what} authors")

    def _read(self) -> None:
        lines = {} if self._path is None else read_invitation_lines(self._path, self._option)
        ids = set[bytes]()
        for number, line in lines.items():
            try:
                ids.add(parse_peer(clean_peer(line)).endpoint_id)
            except DecodeError:
                advice = "one author's id of 64 hex digits expected; a comment begins with #"
                raise UnusableInput(f"{self._option}, line {number}: {advice}") from None
        if len(ids) > self._most:
            raise UnusableInput(f"{self._option}: {len(ids)} authors, but at most {self._most} are allowed")
        self.ids, self.problems = frozenset(ids), []


class GivenAuthors:
    """Implements ``AuthorSource``."""

    def __init__(self, refuse_path: str | None, favour_path: str | None) -> None:
        """Read the files that are given. Raises UnusableInput."""
        self._refused = _AuthorFile(refuse_path, "--refuse", "refused", MAX_REFUSED)
        self._favoured = _AuthorFile(favour_path, "--favour", "favoured", MAX_FAVOURED)

    def apply(self, authors: Authors) -> None:
        """Put the lists in force."""
        authors.take_listed(AuthorLists(self._refused.ids, self._favoured.ids))

    async def follow(self, authors: Authors, say: Callable[[str], None]) -> None:
        """Apply each change of the files, until cancelled."""

        async def follow_one(file: _AuthorFile) -> None:
            while True:
                await file.changed()
                self.apply(authors)
                say(
                    f"warning: {file.problems[0]}"
                    if file.problems
                    else f"{file.what} authors: {len(file.ids)}"
                )

        async with anyio.create_task_group() as tasks:
            for file in (self._refused, self._favoured):
                tasks.start_soon(follow_one, file)
