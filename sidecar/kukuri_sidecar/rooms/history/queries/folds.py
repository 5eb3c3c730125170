"""Reads the edits and reactions of messages from the tables of ``fold_tables``."""

from __future__ import annotations

import weakref
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.events import Reaction
from kukuri_sidecar.node.storage.database import Values, in_bulk
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.folding import MAX_EMOJIS, Fields, attachment_of, changes_of, edited, merged
from kukuri_sidecar.rooms.history.opening import Found, writer_of
from kukuri_sidecar.rooms.history.queries import fold_tables
from kukuri_sidecar.rooms.history.queries.index_keys import Keys, emoji_column
from kukuri_sidecar.rooms.history.steps import Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.rooms.replication.sums import Query
from kukuri_sidecar.wire.hashes import message_id

MAX_SCANNED = 100_000  # So many links take about 15 MB of memory.
MAX_KNOWN_EMOJIS = 1_024
MAX_MERGED = 256  # Bounds the edits that one message can make a reader open.
# Each room's connection keeps a statement for each size, and one for 64 posts would take 33 kB.
_BULK_POSTS = (8, 1)

_POSTS = "WITH posts(at, name, conversation, whose) AS (VALUES {})"
_OF_POST = "target = name AND talk = conversation"
_EDITS = f"""{_POSTS} SELECT at, (SELECT arrival FROM folds_links WHERE {_OF_POST} AND emoji IS NULL
    AND writer = whose ORDER BY number DESC, position DESC LIMIT 1) AS edit FROM posts WHERE edit NOT NULL"""  # noqa: S608
_EDITED = """SELECT key FROM json_each(?)
    WHERE EXISTS (SELECT 1 FROM folds_links WHERE target = value AND talk = 0 AND emoji IS NULL)"""
_NUMBERED = "FROM folds_links WHERE target = ? AND talk = ? AND emoji IS NULL AND writer = ? AND number > 0"
_NEWEST = f"ORDER BY 2 DESC, position DESC LIMIT {MAX_MERGED}"
_ALL_EDITS = f"SELECT arrival, number {_NUMBERED} {_NEWEST}"
# By session rather than by device, as a device that is restored has forgotten its own edits.
_HEADS = f"SELECT arrival, max(number) {_NUMBERED} GROUP BY substr(position, 7, 36) {_NEWEST}"
_SPELLING = f"SELECT max(number) FROM folds_links WHERE {_OF_POST} AND emoji = tally.emoji"  # noqa: S608
_TALLIES = f"""{_POSTS} SELECT at, -count, tally.emoji, ({_SPELLING}), ({_SPELLING} AND writer = whose)
    FROM posts CROSS JOIN folds_tallies AS tally ON {_OF_POST}"""  # noqa: S608
# The stored tallies count everybody. A link names only the person, so ``terms`` must tell the device.
_TALLIES_WITHOUT = f"""{_POSTS} SELECT at, -count(DISTINCT writer), emoji, max(number),
    max(CASE WHEN writer = whose THEN number END) FROM posts CROSS JOIN folds_links AS link ON {_OF_POST}
    WHERE emoji NOT NULL AND writer NOT IN (:muted) AND NOT EXISTS
    (SELECT 1 FROM terms WHERE terms.arrival = link.arrival AND author & -2 IN (:muted))
    GROUP BY at, emoji"""  # noqa: S608
_WITH_EMOJI = "SELECT arrival FROM folds_links WHERE target = ? AND talk = ? AND emoji = ?"


class Fold(NamedTuple):
    """A message as it is now. ``edited`` is the id of its latest edit."""

    payload: bytes
    edited: str | None
    reactions: list[Reaction]


class Edit(NamedTuple):
    """The id and number of a message's latest edit, and what all its edits have changed."""

    name: bytes
    number: int
    fields: Fields


class Folds:
    """It holds until the next pause, unless it stems from ``scan``."""

    def __init__(self, history: TopicHistory, query: Query, keys: Keys) -> None:
        self._history, self._access, self._query, self._keys = history, history.topic.access, query, keys
        own_id = history.topic.context.secret.endpoint_id
        self._own = keys.name(self._access.person_of(own_id) or own_id)
        self._own_id, self._former = own_id, set(map(keys.name, self._access.own_persons)) - {self._own}

    def of(self, messages: Sequence[Found], muted: frozenset[bytes] = frozenset()) -> list[Fold]:
        """Fold messages, without the reactions of the devices and persons in ``muted``."""
        posts = self._posts(messages)
        edits, tallies = self._edits(messages, posts), defaultdict[int, list[Values]](list)
        for at, *tally in self._tallies([(*post, self._own) for post in posts], muted):
            tallies[at].append(tuple(tally))
        folds = []
        for at, one in enumerate(messages):
            reactions = self._reactions(posts[at], tallies[at]) if at in tallies else []
            if (edit := edits.get(at)) and (payload := edited(one.content, edit.fields)):
                folds.append(Fold(payload, edit.name.hex(), reactions))
            else:
                folds.append(Fold(one.content.payload, None, reactions))
        return folds

    def contents(self, messages: Sequence[Found]) -> list[Content]:
        """Return what messages say now."""
        contents = [one.content for one in messages]
        for at, edit in self._edits(messages, self._posts(messages)).items():
            contents[at] = Content(edited(contents[at], edit.fields) or contents[at].payload)
        return contents

    def named_by_edits(self, names: Sequence[bytes]) -> set[int]:
        """Return the indices of the ids that anybody's edit names outside private conversations."""
        return {at for (at,) in self._query(_EDITED, (str(list(map(self._keys.target, names))),))}

    def edit_of(self, message: Found) -> Edit | None:
        """Return the sum of a message's edits."""
        return self._edits([message], self._posts([message])).get(0)

    def numbered_edits(self, name: bytes, writer: bytes) -> list[Found]:
        """Return somebody's numbered edits of the message with an id, in any conversation, oldest first."""
        read = "SELECT arrival FROM folds_links WHERE target = ? AND emoji IS NULL AND writer = ? AND number"
        edits = self._open(self._query(read, (self._keys.target(name), self._keys.name(writer))))
        return sorted(edits, key=lambda one: (_number_of(one), one.row.position))

    def own_reactions(self, message: Found, emoji: str) -> list[Found]:
        """Return the messages by which this device or its person has reacted so."""
        values = (*self._posts([message])[0][1:], emoji_column(self._access, emoji))
        return self._reactions_by(self._own, values) + self._former_reactions(values)

    def _reactions_by(self, writer: int, values: Values) -> list[Found]:
        return self._open(self._query(f"{_WITH_EMOJI} AND writer = ?", (*values, writer)))

    def _former_reactions(self, values: Values) -> list[Found]:
        """Of what the user wrote as another person, a device can retract only its own."""
        found = (one for person in self._former for one in self._reactions_by(person, values))
        return [one for one in found if one.envelope.author == self._own_id]

    def _posts(self, messages: Sequence[Found]) -> list[tuple[int, int, int]]:
        name, talk = self._keys.target, self._keys.talk
        return [(at, name(message_id(one.row.content)), talk(one.content)) for at, one in enumerate(messages)]

    def _edits(self, messages: Sequence[Found], posts: Sequence[Values]) -> dict[int, Edit]:
        asked = [(*post, self._keys.name(writer_of(messages[post[0]].envelope))) for post in posts]
        places = {arrival: at for at, arrival in self._read(_EDITS, asked)}
        edits = {}
        for last in self._open([(one,) for one in places]):
            at, fields = places[last.row.arrival], changes_of(last.content)
            if len(heads := self._query(_HEADS, asked[at][1:])) > 1:
                fields = merged(self._in_order(heads), self._in_order(self._query(_ALL_EDITS, asked[at][1:])))
            edits[at] = Edit(message_id(last.row.content), _number_of(last), fields)
        return edits

    def _in_order(self, links: Sequence[Values]) -> Iterator[Content]:
        return (one.content for link in links for one in self._open([link[:1]]))

    def _tallies(self, posts: Sequence[Values], muted: frozenset[bytes]) -> list[Values]:
        tallies = self._read(_TALLIES, posts)
        if not (tallies and muted):
            return tallies
        names = ",".join(map(str, sorted(map(self._keys.name, muted))))
        return self._read(_TALLIES_WITHOUT.replace(":muted", names), posts)

    def _reactions(self, post: Values, tallies: list[Values]) -> list[Reaction]:
        texts, reactions = self._history.part(_emoji_texts), []
        for rank, (fewer, emoji, fullest, own) in enumerate(sorted(tallies)):
            if own is None and self._former and (former := self._former_reactions((*post[1:], emoji))):
                reactions.append(Reaction(str(former[0].content.field("emoji")), -fewer, True))
                continue
            if own is None and rank >= MAX_EMOJIS:
                continue
            key = emoji, fullest if own is None else own
            if key not in texts:  # The index has no text, so one of the reactions must tell.
                if len(texts) >= MAX_KNOWN_EMOJIS:
                    texts.clear()
                for one in self._open(
                    self._query(f"{_WITH_EMOJI} AND number = ? LIMIT 2", (*post[1:], *key))
                ):
                    if (attachment := attachment_of(one.content)) and attachment.emoji:
                        texts[key] = attachment.emoji
            if key in texts:
                reactions.append(Reaction(texts[key], -fewer, own is not None))
        return sorted(reactions, key=lambda one: (-one.count, one.emoji))

    def _read(self, statement: str, rows: Sequence[Values]) -> list[Values]:
        return [found for one in in_bulk(statement, rows, _BULK_POSTS) for found in self._query(*one)]

    def _open(self, arrivals: Sequence[Values]) -> list[Found]:
        store, left = self._history.store, sorted(one for (one,) in arrivals)
        rows = {row.arrival: row for row in store.unsaved.values()} if left else {}
        found = [rows[one] for one in left if one in rows]
        left = [one for one in left if one not in rows]
        while left:
            some, rest = store.each(left[:256])
            found, left = found + some, rest + left[256:]
        return list(filter(None, (Found.of(self._access, row) for row in found)))


def _number_of(edit: Found) -> int:
    return attachment.number if (attachment := attachment_of(edit.content)) else 0


def _emoji_texts(_: TopicHistory) -> dict[tuple[int, int], str]:
    return {}


def scan(history: TopicHistory, batches: Iterable[list[Row]]) -> Steps[Folds]:
    """Link these rows in memory, where there is no index. Raises StorageError."""
    access, keys = (
        history.topic.access,
        Keys(history.topic.context.rng.getrandbits(256).to_bytes(32), (), history.ours),
    )
    sql, count = sqlite3.connect(":memory:", check_same_thread=False), 0
    folds = Folds(history, lambda statement, values: sql.execute(statement, values).fetchall(), keys)
    weakref.finalize(folds, sql.close)
    for statement in (*fold_tables.LINKS, "CREATE TABLE terms (arrival INTEGER PRIMARY KEY, author)"):
        sql.execute(statement)
    for rows in batches:
        step_keys = keys.renewed()
        messages = list(filter(None, (Found.of(access, row) for row in rows)))
        fold_tables.add(sql, links := list(filter(None, (step_keys.link(access, one) for one in messages))))
        authors = {one.row.arrival: one.envelope.author for one in messages}
        terms = [(one.arrival, step_keys.name(authors[one.arrival])) for one in links]
        sql.executemany("INSERT OR IGNORE INTO terms VALUES (?, ?)", terms)
        if (count := count + len(links)) > MAX_SCANNED:
            text = "edits and reactions need an index, which cannot be saved: free some space on the disk"
            raise StorageError(text, operation="read")
        if rows:
            yield 0
    return folds
