"""Reads the edits and reactions of messages from the tables of ``fold_tables``."""

from __future__ import annotations

import sqlite3
import weakref
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.events import Reaction
from kukuri_sidecar.node.history.content import Content
from kukuri_sidecar.node.history.folding import MAX_EMOJIS, attachment_of, edited
from kukuri_sidecar.node.history.opening import Found, writer_of
from kukuri_sidecar.node.history.queries import fold_tables
from kukuri_sidecar.node.history.queries.index_keys import Keys, emoji_column
from kukuri_sidecar.node.history.steps import Steps
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.node.replication.sums import Query
from kukuri_sidecar.node.storage.database import Values, in_bulk
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.wire.hashes import message_id

MAX_SCANNED = 100_000  # So many links take about 15 MB of memory.
MAX_KNOWN_EMOJIS = 1_024

_POSTS = "WITH posts(at, name, conversation, whose) AS (VALUES {})"
_OF_POST = "target = name AND talk = conversation"
_EDITS = f"""{_POSTS} SELECT at, (SELECT arrival FROM folds_links WHERE {_OF_POST} AND emoji IS NULL
    AND writer = whose ORDER BY number DESC, position DESC LIMIT 1) AS edit FROM posts WHERE edit NOT NULL"""  # noqa: S608
_TALLIES = f"""{_POSTS} SELECT at, -count, tally.emoji, EXISTS (SELECT 1 FROM folds_links
    WHERE {_OF_POST} AND emoji = tally.emoji AND writer = whose)
    FROM posts CROSS JOIN folds_tallies AS tally ON {_OF_POST}"""  # noqa: S608
_WITH_EMOJI = "SELECT arrival FROM folds_links WHERE target = ? AND talk = ? AND emoji = ?"


class Fold(NamedTuple):
    """A message as it is now. ``edited`` is the id of the edit that counts."""

    payload: bytes
    edited: str | None
    reactions: list[Reaction]


class Folds:
    """It holds until the next pause, unless it stems from ``scan``."""

    def __init__(self, history: TopicHistory, query: Query, keys: Keys) -> None:
        self._history, self._access, self._query, self._keys = history, history.topic.access, query, keys
        own_id = history.topic.context.secret.endpoint_id
        self._own = keys.name(self._access.person_of(own_id) or own_id)

    def of(self, messages: Sequence[Found]) -> list[Fold]:
        """Fold messages."""
        posts = self._posts(messages)
        edits, tallies = self._edits(messages, posts), defaultdict[int, list[Values]](list)
        for at, *tally in self._read(_TALLIES, [(*post, self._own) for post in posts]):
            tallies[at].append(tuple(tally))
        folds = []
        for at, one in enumerate(messages):
            reactions = self._reactions(posts[at], tallies[at]) if at in tallies else []
            if (edit := edits.get(at)) and (payload := edited(one.content, edit.content)):
                folds.append(Fold(payload, message_id(edit.row.content).hex(), reactions))
            else:
                folds.append(Fold(one.content.payload, None, reactions))
        return folds

    def contents(self, messages: Sequence[Found]) -> list[Content]:
        """Return what messages say now."""
        contents = [one.content for one in messages]
        for at, edit in self._edits(messages, self._posts(messages)).items():
            contents[at] = Content(edited(contents[at], edit.content) or contents[at].payload)
        return contents

    def edit_of(self, message: Found) -> Found | None:
        """Return the edit that counts."""
        return self._edits([message], self._posts([message])).get(0)

    def numbered_edits(self, name: bytes, writer: bytes) -> list[Found]:
        """Return somebody's numbered edits of the message with an id, in whichever conversation."""
        read = "SELECT arrival FROM folds_links WHERE target = ? AND emoji IS NULL AND writer = ? AND number"
        return self._open(self._query(read, (self._keys.name(name), self._keys.name(writer))))

    def own_reactions(self, message: Found, emoji: str) -> list[Found]:
        """Return the messages by which this device or its person has reacted so."""
        values = (*self._posts([message])[0][1:], emoji_column(self._access, emoji), self._own)
        return self._open(self._query(f"{_WITH_EMOJI} AND writer = ?", values))

    def _posts(self, messages: Sequence[Found]) -> list[tuple[int, int, int]]:
        name, talk = self._keys.name, self._keys.talk
        return [(at, name(message_id(one.row.content)), talk(one.content)) for at, one in enumerate(messages)]

    def _edits(self, messages: Sequence[Found], posts: Sequence[Values]) -> dict[int, Found]:
        asked = [(*post, self._keys.name(writer_of(messages[post[0]].envelope))) for post in posts]
        places = {arrival: at for at, arrival in self._read(_EDITS, asked)}
        return {places[one.row.arrival]: one for one in self._open([(one,) for one in places])}

    def _reactions(self, post: Values, tallies: list[Values]) -> list[Reaction]:
        texts, reactions = self._history.part(_emoji_texts), []
        for fewer, emoji, is_own in sorted(tallies)[:MAX_EMOJIS]:
            if emoji not in texts:  # The index has no text, so one of the reactions must tell.
                if len(texts) >= MAX_KNOWN_EMOJIS:
                    texts.clear()
                for one in self._open(self._query(f"{_WITH_EMOJI} LIMIT 2", (*post[1:], emoji))):
                    if (attachment := attachment_of(one.content)) and attachment.emoji:
                        texts[emoji] = attachment.emoji
            if emoji in texts:
                reactions.append(Reaction(texts[emoji], -fewer, bool(is_own)))
        return sorted(reactions, key=lambda one: (-one.count, one.emoji))

    def _read(self, statement: str, rows: Sequence[Values]) -> list[Values]:
        return [found for one in in_bulk(statement, rows) for found in self._query(*one)]

    def _open(self, arrivals: Sequence[Values]) -> list[Found]:
        store, left = self._history.store, sorted(one for (one,) in arrivals)
        rows = {row.arrival: row for row in store.unsaved.values()} if left else {}
        found = [rows[one] for one in left if one in rows]
        left = [one for one in left if one not in rows]
        while left:
            some, rest = store.each(left[:256])
            found, left = found + some, rest + left[256:]
        return list(filter(None, (Found.of(self._access, row) for row in found)))


def _emoji_texts(_: TopicHistory) -> dict[int, str]:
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
    for statement in fold_tables.LINKS:
        sql.execute(statement)
    for rows in batches:
        step_keys = keys.renewed()
        messages = filter(None, (Found.of(access, row) for row in rows))
        fold_tables.add(sql, links := list(filter(None, (step_keys.link(access, one) for one in messages))))
        if (count := count + len(links)) > MAX_SCANNED:
            text = "edits and reactions need an index, which cannot be saved: free some space on the disk"
            raise StorageError(text, operation="read")
        if rows:
            yield 0
    return folds
