"""Checks a room's messages and state with the application's functions (docs/guides/checked-values.md)."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, replace
from typing import Any, TypedDict

from kukuri_client.errors import RpcError
from kukuri_client.rooms.values import Entry, Message, Signal, decode

MAX_REPORTED = 10_000
USAGE = 'schema is a function each for "messages", "state" and "signals"; the last two may be {"prefix/": f}'
UNHEARD = 'a value does not fit the room\'s schema, and is left out: room.on("invalid") tells which and why'

LOG = logging.getLogger("kukuri")

Check = Callable[[Any], object]


class Schema(TypedDict, total=False):
    """Functions that return something true for a valid value. One that raises refuses the value."""

    messages: Check
    state: Check | Mapping[str, Check]
    """Or one for each prefix of keys. The longest counts, and ``~/`` stands for anybody's ``state.mine``."""
    signals: Check | Mapping[str, Check]
    """Or one for each prefix of keys. The empty prefix also covers signals without a key."""


@dataclass(frozen=True)
class Invalid:
    """The message ``id``, the value of ``key`` or a ``signal``, does not fit the schema, and was left out."""

    id: str | None
    key: str | None
    author: str
    person: str | None
    value: Any
    reason: str
    signal: bool = False


def require_schema(schema: object) -> None:
    """Raise TypeError for a wrong option ``schema``, which must not leave the room unchecked."""
    if not isinstance(schema, Mapping) or schema.keys() - {"messages", "state", "signals"}:
        raise TypeError(USAGE)
    for name, one in schema.items():
        if not all(map(callable, one.values() if name != "messages" and isinstance(one, Mapping) else [one])):
            raise TypeError(USAGE)


class Checks:
    """One room's schema. ``emit`` returns whether anybody listens."""

    def __init__(self, emit: Callable[[str, object], bool]) -> None:
        self._emit = emit
        self._messages: Check | None = None
        self._state: dict[str, Check] = {}
        self._signals: dict[str, Check] = {}
        self._reported: dict[object, None] = {}
        self._has_warned = False

    @property
    def checks_messages(self) -> bool:
        """Whether there is a schema for messages."""
        return self._messages is not None

    def use(self, schema: Schema) -> bool:
        """Take the schema of a join, and return whether that of the state has changed."""
        before, state = self._state, schema.get("state", self._state)
        self._messages = schema.get("messages", self._messages)
        self._state = dict(state) if isinstance(state, Mapping) else {"": state}
        signals = schema.get("signals", self._signals)
        self._signals = dict(signals) if isinstance(signals, Mapping) else {"": signals}
        return self._state != before

    def require(self, payload: bytes, key: str | None = None) -> bytes:
        """Return a message or a value of ``key``. Raises ValueError if the others would leave it out."""
        check = self._messages if key is None else self._check_of(key)
        if check and (reason := _fault(check, decode(payload))):
            what = "the message" if key is None else f"the value of {key!r}"
            raise ValueError(f"{what} does not fit the room's schema: {reason}")
        return payload

    def require_signal(self, payload: bytes, key: str | None) -> bytes:
        """Return a signal. Raises ValueError if the others would leave it out."""
        if (check := self._signal_check_of(key)) and (reason := _fault(check, decode(payload))):
            raise ValueError(f"the signal does not fit the room's schema: {reason}")
        return payload

    def passes_signal(self, signal: Signal) -> bool:
        """Return whether the application gets a signal. Invalid ones are reported once for member and key."""
        if (check := self._signal_check_of(signal.key)) and (reason := _fault(check, signal.data)):
            invalid = Invalid(None, signal.key, signal.author, signal.person, signal.data, reason, True)
            self._report((signal.key, signal.author), invalid)
            return False
        return True

    def passes(self, message: Message) -> bool:
        """Return whether the application gets a message."""
        if self._messages and (reason := _fault(self._messages, message.data)):
            invalid = Invalid(message.id, None, message.author, message.person, message.data, reason)
            if message.to_person:  # The listeners have not asked for it, and a reason may quote the value.
                invalid = replace(invalid, value=None, reason="a private message does not fit the schema")
            self._report(message.id, invalid)
            return False
        return True

    def entry(self, entry: Entry[Any]) -> Entry[Any]:
        """Return an entry, as deleted if it is invalid."""
        return replace(entry, value=None, deleted=True) if self._refuses(entry) else entry

    def require_stored(self, entry: Entry[Any]) -> Entry[Any]:
        """Return an entry. Raises RpcError if it is invalid, as the caller must not take it for missing."""
        if reason := self._refuses(entry):
            message = (
                f"the value of {entry.key!r} does not fit the room's schema ({reason}): "
                "a newer app may have written it, so do not replace it with a default"
            )
            data = {"kind": "invalid", "details": {"key": entry.key, "value": entry.value, "reason": reason}}
            raise RpcError("state.get", {"code": 0, "message": message, "data": data})
        return entry

    def _refuses(self, entry: Entry[Any]) -> str | None:
        """Return why an entry is invalid, and report that."""
        check = self._check_of(entry.key) if self._state and not entry.deleted else None
        if check and (reason := _fault(check, entry.value)):
            invalid = Invalid(None, entry.key, entry.author, entry.person, entry.value, reason)
            self._report((entry.key, entry.author, entry.time), invalid)
            return reason
        return None

    def _check_of(self, key: str) -> Check | None:
        anybodys = re.sub("^~[0-9a-f]{64}/", "~/", key)
        prefixes = [one for one in self._state if key.startswith(one) or anybodys.startswith(one)]
        return self._state[max(prefixes, key=len)] if prefixes else None

    def _signal_check_of(self, key: str | None) -> Check | None:
        prefixes = [one for one in self._signals if (key or "").startswith(one)]
        return self._signals[max(prefixes, key=len)] if prefixes else None

    def _report(self, name: object, invalid: Invalid) -> None:
        """Tell the listeners once, though every loop and watch comes across the same value."""
        if name in self._reported:
            return
        if self._emit("invalid", invalid):
            self._reported[name] = None
            if len(self._reported) > MAX_REPORTED:
                del self._reported[next(iter(self._reported))]
        elif not self._has_warned:
            self._has_warned = True
            LOG.warning("%s", UNHEARD)


def _fault(check: Check, value: object) -> str | None:
    try:
        result = check(value)
        if isinstance(result, Coroutine):
            result.close()
            return "the function must not be async"
        return None if result else f"the function has returned {result!r} instead of True"
    except Exception as error:  # A member's value must not end the loops.
        return f"{type(error).__name__}: {error}"
