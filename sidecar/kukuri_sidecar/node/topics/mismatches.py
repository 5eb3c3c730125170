"""Says which differences between two members' settings keep data from passing."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kukuri_sidecar.wire.shown_settings import ShownSettings

US, THEM = "this device", "another member"
OLDEST_VERSION = (0, 11, 0)  # We are tested with members and keepers from this release on.


class Mismatch(NamedTuple):
    """``setting`` is a param of ``topic.join``, or "version".

    ``is_ours`` says that this node is the one to lack data.
    """

    code: str
    setting: str
    is_ours: bool
    message: str
    remedy: str


def mismatches(ours: ShownSettings, theirs: ShownSettings, *, is_keeper: bool = False) -> Iterator[Mismatch]:
    """Yield what keeps data from us, and then what keeps it from the neighbour."""
    if not (ours.is_visitor or theirs.is_visitor):
        yield from _losses(ours, theirs, is_ours=True)
        for one in _losses(theirs, ours, is_ours=False):
            # Members who matched a keeper's limits would lose data themselves.
            if is_keeper and one.code in ("state_smaller", "history_shorter"):
                message = one.message.replace(THEM.capitalize(), "A keeper")
                yield one._replace(message=message, remedy="Ask its operator to raise its limits.")
            else:
                yield one


def too_old(version: str | None, *, is_keeper: bool) -> Mismatch:
    """Describe a neighbour whose version is before ``OLDEST_VERSION``."""
    who, owner = ("A keeper", "operator") if is_keeper else (THEM.capitalize(), "owner")
    which = f"version {version}" if version else "an early version"
    message = f"{who} runs {which} of the sidecar, which is too old, so data may not pass."
    remedy = f"Ask its {owner} to update it to {dotted(OLDEST_VERSION)} or newer."
    return Mismatch("version_too_old", "version", False, message, remedy)


def dotted(version: tuple[int, ...]) -> str:
    """Return a version as text."""
    return ".".join(map(str, version))


def _left_out(setting: str, *, is_ours: bool) -> Mismatch:
    """Describe that one side has no ``state`` or no ``history``."""
    who = (US if is_ours else THEM).capitalize()
    what = "the shared state" if setting == "state" else "earlier messages"
    message = f"{who} has joined without `{setting}`, so it neither gets nor passes on {what}."
    return Mismatch(f"{setting}_off", setting, is_ours, message, f"Join with `{setting}` on every device.")


def _losses(taker: ShownSettings, giver: ShownSettings, *, is_ours: bool) -> Iterator[Mismatch]:
    who, other = (US, THEM) if is_ours else (THEM, US)

    def differs(code: str, values: dict[str, tuple[object, object]], effect: str) -> Mismatch:
        named = " and ".join(f"`{name}` {one} (against {two})" for name, (one, two) in values.items())
        message = f"{who.capitalize()} has {named}, so it {effect}."
        setting = next(iter(values))
        remedy = f"Join with the same `{setting.partition('.')[0]}` on every device."
        return Mismatch(code, setting, is_ours, message, remedy)

    modes: dict[str, tuple[object, object]] = {"mode": (_mode(taker), _mode(giver))}
    if _drops_unsigned(taker, giver):
        yield differs("mode_differs", modes, f"drops the unsigned messages of {other}")
    elif taker.is_raw and giver.signs and not _drops_unsigned(giver, taker):
        yield differs("mode_differs", modes, f"cannot unpack the signed messages of {other}")
    if giver.state_bytes and not taker.state_bytes:
        yield _left_out("state", is_ours=is_ours)
    elif taker.lacks_state and taker.state_bytes < giver.state_bytes:
        sizes = taker.state_bytes, giver.state_bytes
        yield differs("state_smaller", {"state.max_bytes": sizes}, f"lacks entries that {other} holds")
    if giver.history_bytes and not taker.history_bytes:
        yield _left_out("history", is_ours=is_ours)
    elif taker.lacks_history and (limits := _lower_limits(taker, giver)):
        yield differs("history_shorter", limits, f"lacks older messages that {other} holds")
    if taker.max_message_bytes < giver.max_message_bytes:
        sizes = taker.max_message_bytes, giver.max_message_bytes
        yield differs("message_size_differs", {"max_message_bytes": sizes}, "drops larger messages")
    if taker.author_per_s and not 0 < giver.author_per_s <= taker.author_per_s:
        rates = taker.author_per_s, giver.author_per_s or "no limit"
        yield differs("rate_differs", {"author_per_s": rates}, "drops messages of faster authors")


def _drops_unsigned(taker: ShownSettings, giver: ShownSettings) -> bool:
    return taker.signs and not (taker.allows_unsigned or giver.signs)


def _mode(shown: ShownSettings) -> str:
    return "signed" if shown.signs else "raw" if shown.is_raw else "auto"


def _lower_limits(taker: ShownSettings, giver: ShownSettings) -> dict[str, tuple[object, object]]:
    if giver.is_forever and not taker.is_forever:
        return {"history.forever": ("false", "true")}
    limits = {
        "history.max_messages": (taker.history_messages, giver.history_messages),
        "history.hours": (taker.history_hours, giver.history_hours),
        "history.max_bytes": (taker.history_bytes, giver.history_bytes),
    }
    return {name: (one, two) for name, (one, two) in limits.items() if one < two}
