"""Passes read marks between a person's devices, each of which writes its own hidden keys of the state."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import inf

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.rooms.history.files import MAX_READ_MARKS, UNSENT
from kukuri_sidecar.rooms.history.steps import Background, Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.rooms.replication.hidden_state import HiddenState, hidden_state_of
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.read_mark import ReadMark, decode_mark, encode_supplement, encode_whole
from kukuri_sidecar.wire.state import own_prefix

WRITE_MARKS = 24  # So many fit into one write.
# Every member gets each write. So they are this far apart while another device of the person may be online,
# while none is, and while the person has no other.
REST_S, AWAY_REST_S, ONLY_DEVICE_REST_S = 1.0, 60.0, 600.0
FEW_SESSIONS, MANY_CHANGES = 16, 48  # A mark with so few, or with more than so many, is written whole.
MANY_NEIGHBORS = 4  # With so many, a device may well be online without being one of them.
POLL_S, RETRY_S = 0.005, 30.0
DATES_SUFFIX, CHANGES_SUFFIX = b"/dates", b"/changes"


class MarkSharing:
    """Does nothing outside groups. ``load`` returns a mark, and ``changed`` hears of others' writes."""

    def __init__(
        self, history: TopicHistory, load: Callable[[bytes], ReadMark], changed: Callable[[], None]
    ) -> None:
        self._history, self._access, self._notes = history, history.topic.access, history.store.notes
        self._state = hidden_state_of(history.topic) if self._access.has_persons else None
        self._load = load
        self._sending = Background(history)
        # The notes ``UNSENT`` carry these across a restart.
        self._moved = set(self._notes.below(UNSENT, MAX_READ_MARKS))
        self._sent_at = -inf
        self._began_at = -inf if self._moved else anyio.current_time()
        self._flushes = 0
        if self._state:
            self._state.on_hidden, history.on_neighbor = changed, self._sending.wake
            self.resume()

    @property
    def is_whole(self) -> bool:
        """Whether ``written`` finds all that is stored."""
        return self._state is None or self._state.is_whole

    def written(self, mark: bytes) -> Iterator[ReadMark]:
        """Yield what the devices of our person have written for a mark."""
        state, now_ms = self._state, self._history.topic.context.wall_ms()
        for person in self._access.own_persons:
            for device in self._access.devices_of(person):
                key = _key(person, device, mark)
                if state and (base := state.hidden(person, key)):
                    supplements = (state.hidden(person, key + end) for end in (DATES_SUFFIX, CHANGES_SUFFIX))
                    yield decode_mark(base, *supplements, now_ms=now_ms)

    def send(self, mark: bytes) -> None:
        """Have a changed mark written, in this run or a later one."""
        if self._state:
            if self._notes.get(UNSENT + mark) is None:
                self._notes.unsaved[UNSENT + mark] = b""
            if not self._moved:
                self._sending.wake()
            self._moved.add(mark)
            self.resume()

    def resume(self) -> None:
        """Write the marks that have changed."""
        if self._state:
            self._sending.start(self._send(self._state))

    async def flush(self) -> None:
        """Write the changed marks now. Without a neighbour, that is left for later."""
        self._flushes += 1
        self.resume()
        state, sending, topic = self._state, self._sending, self._history.topic
        try:
            while state and sending.is_busy and sending.can_work and topic.join.neighbors:
                sending.step()
                await anyio.sleep(POLL_S)
        finally:
            self._flushes -= 1
            self.resume()  # A write that has failed is tried again.

    def _send(self, state: HiddenState) -> Steps[None]:
        while self._moved:
            yield from self._wait(state)
            now, marks = anyio.current_time(), sorted(self._moved)
            try:
                for at in range(0, len(marks), WRITE_MARKS):
                    if at:
                        yield REST_S
                    yield from self._write(state, marks[at : at + WRITE_MARKS])
            except SidecarError:
                if self._flushes:
                    return
                yield RETRY_S
            else:
                self._sent_at = now

    def _wait(self, state: HiddenState) -> Steps[None]:
        """Wait until a write is due and possible."""
        # After a restore, a neighbour may have a later value of our own key, which we must not overwrite.
        while anyio.current_time() < self._due_at(state) or not (
            state.is_caught_up and self._history.is_whole
        ):
            yield REST_S if self._history.topic.join.neighbors else RETRY_S

    def _due_at(self, state: HiddenState) -> float:
        topic, access = self._history.topic, self._access
        if self._flushes:
            return -inf
        devices = map(EndpointId, access.devices_of(state.owner))
        others = {one for one in devices if not (one in self._history.own_devices or access.has_gone(one))}
        if not others:
            return max(self._sent_at, self._began_at) + ONLY_DEVICE_REST_S
        neighbors = topic.join.neighbors
        may_be_online = len(neighbors) >= MANY_NEIGHBORS or not others.isdisjoint(neighbors)
        return self._sent_at + (REST_S if may_be_online else AWAY_REST_S)

    def _write(self, state: HiddenState, names: list[bytes]) -> Steps[None]:
        device = self._history.topic.context.secret.endpoint_id
        marks, values = {name: self._load(name) for name in names}, dict[bytes, bytes]()
        for name, mark in marks.items():
            key = _key(state.owner, device, name)
            if changes := self._changes(state, key, mark):
                values[key + CHANGES_SUFFIX] = changes
                continue
            values[key], dates = encode_whole(mark)
            if dates:
                values[key + DATES_SUFFIX] = dates
        call = state.write(values)
        while not call.has_ended:
            yield POLL_S
        call.result()
        sent = {name for name in names if self._load(name) == marks[name]}
        self._moved -= sent
        self._notes.unsaved |= dict.fromkeys([UNSENT + name for name in sent])
        self._history.save()

    def _changes(self, state: HiddenState, key: bytes, mark: ReadMark) -> bytes | None:
        """Return all that has changed since the mark was written whole, unless that saves little."""
        if len(mark.sessions) <= FEW_SESSIONS or not (base := state.hidden(state.owner, key)):
            return None
        dates, now_ms = state.hidden(state.owner, key + DATES_SUFFIX), self._history.topic.context.wall_ms()
        news = mark.since(decode_mark(base, dates, now_ms=now_ms))
        is_little = len(news.sessions) + len(news.devices) <= MANY_CHANGES
        return encode_supplement(news, base) if is_little else None


def _key(person: bytes, device: bytes, mark: bytes) -> bytes:
    """No version shows a key with a control character to its host."""
    return own_prefix(person) + b"\x01read/" + f"{device.hex()}/{mark.hex()}".encode()
