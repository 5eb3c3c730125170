"""Passes read marks between a person's devices, each of which writes one hidden key of the state per mark."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.history.files import UNSENT
from kukuri_sidecar.node.history.steps import Background, Steps
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.wire.read_mark import ReadMark, encode_mark
from kukuri_sidecar.wire.state import own_prefix

WRITE_MARKS = 32  # So many fit into one write.
REST_S = 1.0  # Marking each message as it scrolls into view causes only one write in this time.
POLL_S, RETRY_S = 0.005, 30.0


class MarkSharing:
    """Does nothing outside groups. ``load`` returns a mark, and ``changed`` hears of others' writes."""

    def __init__(
        self, history: TopicHistory, load: Callable[[bytes], ReadMark], changed: Callable[[], None]
    ) -> None:
        self._history, self._access, self._notes = history, history.topic.access, history.store.notes
        self._state = history.states.get(history.topic.topic_id) if self._access.has_persons else None
        self._load = load
        self._sending = Background(history)
        if self._state:
            self._state.on_hidden = changed
            self.resume()

    @property
    def is_whole(self) -> bool:
        """Whether ``values`` finds all that is stored."""
        return self._state is None or self._state.is_whole

    def values(self, mark: bytes) -> Iterator[bytes]:
        """Yield what the devices of our person have written for a mark."""
        for person in self._access.own_persons:
            for device in self._access.devices_of(person):
                if self._state and (value := self._state.hidden(person, _key(person, device, mark))):
                    yield value

    def send(self, mark: bytes) -> None:
        """Have a changed mark written, in this run or a later one."""
        if self._state:
            self._notes.unsaved[UNSENT + mark] = b""
            self.resume()

    def resume(self) -> None:
        """Write the marks that have changed."""
        self._sending.start(self._send())

    def _send(self) -> Steps[None]:
        state, device = self._state, self._history.topic.context.secret.endpoint_id
        while state and (marks := self._notes.below(UNSENT, WRITE_MARKS)):
            # After a restore, a neighbour may have a later value of our own key, which we must not overwrite.
            if state.is_caught_up and self._history.is_whole:
                values = {mark: encode_mark(self._load(mark)) for mark in marks}
                try:
                    call = state.write({_key(state.owner, device, mark): one for mark, one in values.items()})
                    while not call.has_ended:
                        yield POLL_S
                    call.result()
                except SidecarError:
                    yield RETRY_S
                    continue
                sent = (mark for mark in marks if encode_mark(self._load(mark)) == values[mark])
                self._notes.unsaved |= dict.fromkeys([UNSENT + mark for mark in sent])
                self._history.save()
            yield REST_S


def _key(person: bytes, device: bytes, mark: bytes) -> bytes:
    """No version shows a key with a control character to its host."""
    return own_prefix(person) + b"\x01read/" + f"{device.hex()}/{mark.hex()}".encode()
