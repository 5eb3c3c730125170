"""The signals that wait for one subscription. They have no ``seq`` yet, so newer ones can replace them."""

from __future__ import annotations

from kukuri_sidecar import events

MAX_SIGNALS = 1_024
MAX_FRAMES = 64  # So many signals without a key wait for each member of a topic.


class WaitingSignals:
    """Senders take turns, and the one with the most signals makes room, so that none crowds out another."""

    def __init__(self) -> None:
        self._count = 0
        # By topic and sender, and then by key or by a frame's place in a ring.
        self._senders: dict[tuple[str, str], dict[str | int, bytes]] = {}

    def __len__(self) -> int:
        return self._count

    def add(self, event: events.TopicSignalEvent, tail: bytes) -> None:
        """Let a signal wait. A key keeps its place, or one that changes often would never be read."""
        slots = self._senders.setdefault((event.topic_id, event.endpoint_id), {})
        slot = event.key or event.number % MAX_FRAMES
        self._count += slot not in slots
        if event.key is None:
            slots.pop(slot, None)
        slots[slot] = tail
        if self._count > MAX_SIGNALS:
            sender, slots = max(self._senders.items(), key=lambda item: len(item[1]))
            del slots[min(slots, key=lambda slot: isinstance(slot, str))]  # A frame goes before a last value.
            self._count -= 1
            if not slots:
                del self._senders[sender]

    def pop(self) -> tuple[str, bytes]:
        """Remove the next signal, and return its topic and its text."""
        sender = next(iter(self._senders))
        slots = self._senders.pop(sender)
        tail = slots.pop(next(iter(slots)))
        self._count -= 1
        if slots:
            self._senders[sender] = slots
        return sender[0], tail

    def drop_ended(self, event: events.Event) -> None:
        """Drop the signals that would otherwise follow the news that their sender or topic has gone."""
        match event:
            case events.TopicMemberEvent(change="left" | "timed_out"):
                ended = [(event.topic_id, event.endpoint_id)]
            case events.TopicRefusedEvent():
                ended = [(event.topic_id, event.author)]
            case (
                events.GroupChangedEvent(standing="removed") | events.TopicStateEvent(state="left" | "paused")
            ):
                ended = [one for one in self._senders if one[0] == event.topic_id]
            case events.GroupChangedEvent():
                removed = (one.endpoint_id for one in event.changes if one.change == "device_removed")
                ended = [(event.topic_id, device) for device in removed if device]
            case _:
                return
        for sender in ended:
            self._count -= len(self._senders.pop(sender, ()))
