"""The files of ``serve keeper --refuse`` and ``--favour``, and their changes."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.assembly.servers.refusals import Figures
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.peers.authors import MAX_FAVOURED, MAX_REFUSED, AuthorLists, Authors
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.keeper_topics import WatchedFile
from kukuri_sidecar.terminal.secret_files import read_invitation_lines
from kukuri_sidecar.wire.pasted import clean_peer
from kukuri_sidecar.wire.ticket import parse_peer


class _AuthorFile(WatchedFile):
    """One id a line. An unusable file only adds ids, as its bad line may be that of a listed author."""

    def __init__(self, path: str | None, option: str, what: str, most: int) -> None:
        self.ids: frozenset[bytes] = frozenset()
        self.what, self._most = what, most
        super().__init__(path, option, "no id is dropped until that is mended")

    def _read(self) -> None:
        try:
            self.ids, self.problems = self._all_ids(), []
        except UnusableInput:
            if self.can_change:  # A pipe cannot be read again.
                self._add_usable_ids()
            raise

    def _all_ids(self) -> frozenset[bytes]:
        ids = set[bytes]()
        for number, author in self._lines(is_lenient=False).items():
            if author is None:
                advice = "one author's id of 64 hex digits expected; a comment begins with #"
                raise UnusableInput(f"{self._option}, line {number}: {advice}")
            ids.add(author)
        if len(ids) > self._most:
            raise UnusableInput(f"{self._option}: {len(ids)} authors, but at most {self._most} are allowed")
        return frozenset(ids)

    def _add_usable_ids(self) -> None:
        found = self._lines(is_lenient=True).values()
        new = list(dict.fromkeys(one for one in found if one and one not in self.ids))
        self.ids = self.ids.union(new[: self._most - len(self.ids)])

    def _lines(self, *, is_lenient: bool) -> dict[int, bytes | None]:
        if self._path is None:
            return {}
        lines = read_invitation_lines(self._path, self._option, is_lenient=is_lenient)
        return {number: _id_of(line) for number, line in lines.items()}


def _id_of(line: str) -> bytes | None:
    try:
        return parse_peer(clean_peer(line)).endpoint_id
    except DecodeError:
        return None


class GivenAuthors:
    """Implements ``AuthorSource``."""

    def __init__(self, refuse_path: str | None, favour_path: str | None) -> None:
        """Read the files that are given. Raises UnusableInput."""
        self._refused = _AuthorFile(refuse_path, "--refuse", "refused", MAX_REFUSED)
        self._favoured = _AuthorFile(favour_path, "--favour", "favoured", MAX_FAVOURED)

    def apply(self, authors: Authors) -> None:
        """Put the lists in force."""
        authors.take_listed(AuthorLists(self._refused.ids, self._favoured.ids))

    def problems(self) -> dict[str, str]:
        """Return what is unusable, by the name of the file's option."""
        files = {"refuse": self._refused, "favour": self._favoured}
        return {reason: file.problems[0] for reason, file in files.items() if file.problems}

    def figures(self) -> Figures:
        """The files have no metrics."""
        return {}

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
