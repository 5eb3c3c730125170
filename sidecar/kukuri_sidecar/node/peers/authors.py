"""The authors whom the user refuses or favours in all public topics."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.node.service import Signal

MAX_REFUSED = MAX_FAVOURED = 2_048  # Ours: as many as peers with other settings.


class AuthorLists(Struct, frozen=True):
    """Endpoint ids, which need not be those of known peers. One may be in both lists."""

    refused: frozenset[bytes] = frozenset()
    favoured: frozenset[bytes] = frozenset()


class AuthorRules(AuthorLists, frozen=True):
    """The lists in force, which share no id: ``own`` wins over ``refused``, and that over ``favoured``."""

    own: frozenset[bytes] = frozenset()


class Authors:
    """Joins what the host has ``chosen`` and what a keeper's operator has listed into ``rules``."""

    def __init__(self, own_id: bytes) -> None:
        self.chosen = self._listed = AuthorLists()
        self.rules = AuthorRules(own=frozenset([own_id]))
        self.on_change: Signal[[]] = Signal()
        self._lock = anyio.Lock(fast_acquire=True)

    def restore(self, chosen: AuthorLists) -> None:
        """Take the host's lists of an earlier run."""
        self.chosen = chosen
        self._join()

    def with_choice(self, author: bytes, refused: bool | None, favoured: bool | None) -> AuthorLists:
        """Return the host's lists after a change; None leaves a list as it is. Raises LimitReached."""
        return AuthorLists(
            _changed(self.chosen.refused, author, refused, "refused", MAX_REFUSED),
            _changed(self.chosen.favoured, author, favoured, "favoured", MAX_FAVOURED),
        )

    async def choose(
        self,
        author: bytes,
        refused: bool | None,
        favoured: bool | None,
        save: Callable[[AuthorLists], Awaitable[None]] | None,
    ) -> None:
        """Change the host's lists. Raises LimitReached, or the error of ``save``, and then changes nothing.

        They apply only once they are saved, so that a kill cannot leave erased posts without their refusal.
        """
        async with self._lock:
            chosen = self.with_choice(author, refused, favoured)
            if save:
                with anyio.CancelScope(shield=True):
                    await save(chosen)
            self.restore(chosen)

    def take_listed(self, listed: AuthorLists) -> None:
        """Replace the operator's lists."""
        self._listed = listed
        self._join()

    def note_own(self, former_ids: Iterable[bytes]) -> None:
        """Count further ids as this node's, whose posts no refusal may erase."""
        if more := frozenset(former_ids) - self.rules.own:
            self._join(more)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (used, maximum) for each limit."""
        both = (self.chosen, self._listed)
        return {
            "refused_authors": (max(len(one.refused) for one in both), MAX_REFUSED),
            "favoured_authors": (max(len(one.favoured) for one in both), MAX_FAVOURED),
        }

    def _join(self, more_own: frozenset[bytes] = frozenset()) -> None:
        own = self.rules.own | more_own
        refused = (self.chosen.refused | self._listed.refused) - own
        rules = AuthorRules(refused, (self.chosen.favoured | self._listed.favoured) - refused - own, own)
        if rules != self.rules:
            self.rules = rules
            self.on_change()


def _changed(ids: frozenset[bytes], one: bytes, is_in: bool | None, what: str, most: int) -> frozenset[bytes]:
    if is_in and one not in ids and len(ids) >= most:
        raise LimitReached(
            f"{most} authors are {what} already: first set `{what}` to false for one of them",
            limit=f"{what}_authors",
            max=most,
            retry_at_ms=None,
        )
    return ids if is_in is None else ids | {one} if is_in else ids - {one}
