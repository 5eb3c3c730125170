"""Answers a neighbour's questions about our history."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from itertools import accumulate

from kukuri_sidecar.proto.history.askers import PROOF_NUMBERS
from kukuri_sidecar.proto.history.limits import ANSWER_BYTES, MAX_MESSAGES
from kukuri_sidecar.proto.history.store import END, Shown, Store
from kukuri_sidecar.wire.history import (
    MAX_PAGE_MESSAGES,
    TIME_BYTES,
    HistoryPage,
    HistoryRequest,
    SeqRange,
    numbering_of,
    position_at,
)
from kukuri_sidecar.wire.reconcile import (
    MAX_ENTRIES,
    MAX_LISTED,
    Entries,
    Get,
    Kind,
    Outline,
    Subrange,
    Survey,
    fingerprint,
)

PAGE_BYTES = 28_000
ANSWER_ROWS = 1_024  # This ends an answer whose entries are all too large for the asker.


def outline(store: Store, survey: Survey, vouched: Shown | None = None) -> Outline:
    """List a short range, or split a long one. If the answer counts as proof, it has only ``vouched``."""
    kind, start = survey.kind, store.start()
    low, high = max(survey.low, start), survey.high
    has_older = bool(store.sizes(kind, start, survey.low, 1))
    head = (survey.topic_id, survey.number, has_older, store.size_bytes)
    shown: Store | Shown = store
    if vouched and survey.number >= PROOF_NUMBERS:
        shown, found = vouched, vouched.listed(kind, low, high, MAX_LISTED)
        listed, is_short = found or [], found is not None
    else:
        listed = [position for position, _ in store.sizes(kind, low, high, MAX_LISTED + 1)]
        is_short = len(listed) <= MAX_LISTED
    if is_short or not (inner := shown.split(kind, low, high)):
        return Outline(*head, (), tuple(listed[:MAX_LISTED]))
    bounds = [low, *inner, high]
    sums = zip(bounds, shown.sums(kind, bounds), strict=False)
    parts = [Subrange(bound, count, fingerprint(count, total)) for bound, (count, total) in sums]
    return Outline(*head, tuple(reversed(parts)), ())


class Answer:
    """The pages for a ``Get`` and its repetitions, each of which goes on where the last has ended."""

    def __init__(self, store: Store, get: Get) -> None:
        self.get = get
        self.open = 1  # The Gets that still lack their last page.
        self._store = store
        self._rest = END
        self._sent_bytes = self._read_rows = 0
        self._page_rows = MAX_ENTRIES  # About so many fit into a page; more would be read twice.

    def repeat(self, get: Get) -> None:
        """Take another Get with the same number."""
        self.get, self.open = get, self.open + 1

    def page(self) -> Entries:
        """Read the next page, when it is to be sent and while a Get is ``open``."""
        contents = self._read() if self._sent_bytes < ANSWER_BYTES else []
        self._sent_bytes += sum(map(len, contents))
        is_last = not self._rest or self._sent_bytes >= ANSWER_BYTES or self._read_rows >= ANSWER_ROWS
        if is_last:
            self.open = self.open - 1 if self._rest else 0
            # An excess counts against the Gets that wait, or large entries would overflow the asker's queue.
            self._sent_bytes = max(0, self._sent_bytes - ANSWER_BYTES) if self.open else 0
            self._read_rows = 0
        return Entries(self.get.topic_id, self.get.number, is_last, self._rest, tuple(contents))

    def _read(self) -> list[bytes]:
        store, get, page, page_bytes = self._store, self.get, list[bytes](), 0
        for low, high in get.ranges:
            while low < self._rest and (
                rows := store.rows(
                    get.kind, max(low, store.start()), min(high, self._rest), self._page_rows + 1
                )
            ):
                for row in rows:
                    size = len(row.content)
                    is_full = page and (len(page) == MAX_ENTRIES or page_bytes + size > PAGE_BYTES)
                    if is_full or self._read_rows >= ANSWER_ROWS:
                        self._rest, self._page_rows = row.position + b"\0", len(page) or MAX_ENTRIES
                        return page
                    self._rest, self._read_rows = row.position, self._read_rows + 1
                    if 0 < size <= get.max_envelope_bytes:
                        store.shared(row)
                        page.append(row.content)
                        page_bytes += size
        self._rest = b""
        return page


def pages(store: Store, request: HistoryRequest, page_bytes: int) -> Iterator[HistoryPage]:
    """Yield the pages that answer a request by numbers, from our newest ``MAX_MESSAGES``."""
    page: list[bytes] = []
    size = 0
    for position, length in missing(store, request):
        if page and (len(page) == MAX_PAGE_MESSAGES or size + length > page_bytes):
            yield HistoryPage(request.topic_id, request.number, False, tuple(page))
            page, size = [], 0
        # The message may have been evicted or retracted since the answer began.
        for row in store.rows(Kind.MESSAGE, position, position + b"\0", 1):
            if row.content:
                store.shared(row)
                page.append(row.content)
                size += length
    yield HistoryPage(request.topic_id, request.number, True, tuple(page))


def missing(store: Store, request: HistoryRequest) -> list[tuple[bytes, int]]:
    """Return (position, size) of the messages that the requester lacks and has room for, newest first."""
    low = max(request.after + b"\0", store.start())
    high = position_at(min(request.until_ms + 1, (1 << 8 * TIME_BYTES) - 1))
    found = store.sizes(Kind.MESSAGE, low, high, MAX_MESSAGES)
    # What the requester holds counts against its limits too.
    part = _fair_part([one for one in found if one[1] <= request.max_envelope_bytes], request)
    held = _Held(request.held)
    return [one for one in part if numbering_of(one[0]) not in held]


def _fair_part(newest_first: list[tuple[bytes, int]], request: HistoryRequest) -> list[tuple[bytes, int]]:
    """Return the messages that eviction down to the request's limits would leave."""
    if len(newest_first) <= request.max_messages and sum(one[1] for one in newest_first) <= request.max_bytes:
        return newest_first
    shares: dict[bytes, tuple[int, int]] = {}
    ranked = []
    for index, (position, size) in enumerate(newest_first):
        author = position[TIME_BYTES : TIME_BYTES + 32]
        count, total = shares.get(author, (0, 0))
        shares[author] = (count + 1, total + size)
        ranked.append((count, index, total + size))
    by_bytes = sorted((total, index) for _, index, total in sorted(ranked)[: request.max_messages])
    fitting = bisect_right(
        list(accumulate(newest_first[index][1] for _, index in by_bytes)), request.max_bytes
    )
    return [newest_first[index] for index in sorted(index for _, index in by_bytes[:fitting])]


class _Held:
    """Tells in logarithmic time whether any of a request's ranges, which may overlap, has a number."""

    def __init__(self, ranges: tuple[SeqRange, ...]) -> None:
        ordered = sorted(ranges)
        self._firsts = [(source, first) for source, first, _ in ordered]
        self._lasts = list(accumulate(((source, last) for source, _, last in ordered), max))

    def __contains__(self, number: tuple[bytes, int]) -> bool:
        index = bisect_right(self._firsts, number)
        return index > 0 and self._lasts[index - 1] >= number
