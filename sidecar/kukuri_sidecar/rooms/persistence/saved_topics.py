"""Keeps the files of remembered topics and of traces in step with joins and leaves."""

from __future__ import annotations

import logging
from base64 import b64encode
from collections.abc import Iterable

import anyio
from msgspec import UNSET
from msgspec.structs import replace

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.trouble import trouble_of
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.persistence.memory import SAVE_INTERVAL_S, Memory

_log = logging.getLogger(__name__)


class SavedTopics:
    """Owns the entries of the topic files. One that was not restored stays until its topic is left."""

    def __init__(self, memory: Memory, topics: Topics, entries: Iterable[RememberedTopic]) -> None:
        self.saves_members = True  # While False, only the entries of groups get new members.
        self.is_running = False  # Before the start and after the stop, the node's topics are incomplete.
        self.topics = topics
        self.entries = {entry.topic_id: entry for entry in entries}
        self._memory = memory
        self._dropped: list[RememberedTopic] = []  # These may still be on the disk.
        self._lock = anyio.Lock()

    async def run(self) -> None:
        """Save the changing lists of members, and retry what has failed, until cancelled."""
        while True:
            await anyio.sleep(SAVE_INTERVAL_S)
            if not await self.try_write():
                await self.topics.save_again()

    def drop(self, topic: Topic) -> bool:
        """Remove a topic's entry with the next write; return whether it had one."""
        entry = self.entries.get(topic.topic_id.hex())
        if entry is None or bool(entry.private) != bool(topic.keys):
            return False
        self._dropped.append(self.entries.pop(entry.topic_id))
        return True

    async def try_write(self) -> StorageError | None:
        """Write, and log and return a failure."""
        try:
            await self.write()
        except StorageError as exc:
            _log.warning("%s", exc.message)
            return exc
        return None

    async def write(self) -> None:
        """Write the files whose content has changed. Raises StorageError."""
        async with self._lock:
            if not self.is_running:
                return
            current = {one.topic_id: self._to_save(one) for one in self.topics.remembered()}
            self.entries |= current
            entries, traces, dropped = list(self.entries.values()), list(self.topics.traces), self._dropped[:]
            if self.saves_members or current or dropped:
                await anyio.to_thread.run_sync(self._memory.save_topics, entries)
            if dropped:
                await anyio.to_thread.run_sync(self._memory.scrub_topics, _secrets(dropped))
                del self._dropped[: len(dropped)]
            await anyio.to_thread.run_sync(self._memory.save_traces, traces)

    def _to_save(self, topic: RememberedTopic) -> RememberedTopic:
        if self.saves_members or topic.group:
            return topic
        saved = self.entries.get(topic.topic_id)
        return replace(topic, members=saved.members if saved else [], named=saved.named if saved else UNSET)


class Saving(Part):
    """Puts a topic's changes on the disk before the call that made them is answered."""

    def __init__(self, topic: Topic, files: SavedTopics) -> None:
        super().__init__(topic)
        self._files = files
        self._trace = files.topics.traces.of(topic.topic_id)

    async def save(self) -> None:
        """Write the entry and the trace, and note in ``topic.unsaved`` why that has failed."""
        topic, files = self.topic, self._files
        is_remembered, trace = topic.settings.remember, files.topics.traces.of(topic.topic_id)
        saved = files.entries.get(topic.topic_id.hex())
        if is_remembered:
            now = RememberedTopic.of(topic)
            is_changed = not saved or saved != replace(
                now, members=saved.members, expected_ms=saved.expected_ms, lineup=saved.lineup
            )
        else:
            is_changed = topic.is_forgotten and files.drop(topic)
        if topic.is_passive:  # The file has the traces of all groups, so it waits for the periodic save.
            self._trace = trace
        if is_changed or trace != self._trace or topic.unsaved:
            error = await files.try_write()
            self._trace = trace
            topic.note_saving(trouble_of(error).value if error else None)

    async def erase(self) -> None:
        """Remove the entry with its secrets, and the trace."""
        if self._files.drop(self.topic) or self._trace:
            await self._files.write()


def _secrets(entries: Iterable[RememberedTopic]) -> list[str]:
    """Return the secrets as they stand in the files."""
    secrets = []
    for entry in entries:
        if entry.private:
            secrets.append(entry.private.secret_hex)
        if entry.group:
            secrets += filter(None, (entry.group.ticket_hex, entry.group.person_hex))
        if entry.rendezvous and entry.rendezvous.secret_b64:
            secrets.append(b64encode(entry.rendezvous.secret_b64).decode())
    return secrets
