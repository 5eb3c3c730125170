"""Decides when a pin of a file goes (docs/reference/files.md#when-a-file-goes).

- A file stays while it has a pin.
- While anything in its room names a file, only a leave, the host or an eviction removes its pin.
- The host's pin of a file that the room has never named stays.
- While there is any ``Doubt``, a pin is neither deleted nor put into the trash.
- Only a retraction or a group's period deletes a whole file at once. A retraction deletes one that this
  device has added only if it is ours.
- A pin comes back from the trash when its reason for being there has gone.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, Flag, auto
from typing import Literal, NamedTuple

Policy = bool | Literal["expired"] | None
"""A room's ``free_files``; None if the host has not set it."""


class PinKind(Flag):
    """Why a node holds a file in a room."""

    ADDED = auto()
    FETCHED = auto()
    MIRRORED = auto()
    KEPT = auto()  # by a keeper
    SPARE = auto()  # for a member who relies on it
    HOSTS = ADDED | FETCHED
    CACHED = MIRRORED | KEPT
    ANY = HOSTS | CACHED | SPARE


class Cause(Enum):
    """What has happened to the last reference to a file, or to its room."""

    RETRACTED_BY_US = auto()  # This device's person has retracted their own message.
    RETRACTED_BY_AUTHOR = auto()  # Another person has.
    RETRACTED_BY_ADMIN = auto()  # That can be undone.
    REPLACED = auto()
    EXPIRED = auto()  # The limits of this node's history have dropped the message.
    LAPSED = auto()  # A group's period has ended it, which holds whatever the room's ``free_files``.
    LEFT = auto()
    OUT_OF_SPACE = auto()  # The file is still named.


class Fate(Enum):
    """What becomes of a pin."""

    STAY = auto()
    YIELD = auto()  # It stays until its space is needed.
    TRASH = auto()
    DELETE = auto()


class Doubt(Flag):
    """Why something may name a file although we know no reference to it."""

    NONE = 0
    UNSOUND = auto()  # The room is paused, a store fails or was full, or a row cannot be decrypted.
    UNREAD = auto()  # A stored row has not been looked at.
    CATCHING_UP = auto()
    CUT_SHORT = auto()  # Catching up has brought a retraction, and has not come to its end since.
    CLOSED_STORE = auto()  # The profile has a history or a state that this join has not opened.
    REVERTIBLE = auto()  # ``group.revert`` can write back a value that names it.
    NAMED_ELSEWHERE = auto()  # Another room names it, or a reference that is not mirrored.
    DRAFT = auto()  # The host has added it again, and is about to name it.
    IN_USE = auto()  # A call is fetching it, or has just returned it.
    RECENT = auto()  # Its message may be sent again, as apps do to edit it.


class Step(Enum):
    """What the driver does with a pin now."""

    KEEP = auto()
    WAIT = auto()  # It is to go once the doubts have ended.
    TRASH = auto()
    RESTORE = auto()
    DELETE = auto()


class Facts(NamedTuple):
    """One pin. ``cause`` is None while its room names the file, and for the host's if it never has."""

    kind: PinKind
    cause: Cause | None
    has_expired_message: bool = False  # The host may still show that, whatever became of the others.
    is_private: bool = False
    is_partial: bool = False
    is_trashed: bool = False
    is_overdue: bool = False  # Its time in the trash is up.


RETRACTIONS = frozenset((Cause.RETRACTED_BY_US, Cause.RETRACTED_BY_AUTHOR, Cause.RETRACTED_BY_ADMIN))
_KINDS = (PinKind.ADDED, PinKind.FETCHED, PinKind.MIRRORED, PinKind.KEPT, PinKind.SPARE)
_STAY, _YIELD, _TRASH, _DELETE = Fate
# fmt: off
_FATES: Mapping[Cause, tuple[Fate, ...]] = {  # with ``free_files: true``
    #                           added    fetched  mirrored kept     spare
    Cause.RETRACTED_BY_US:     (_DELETE, _DELETE, _DELETE, _DELETE, _DELETE),
    Cause.RETRACTED_BY_AUTHOR: (_TRASH,  _DELETE, _DELETE, _DELETE, _DELETE),
    Cause.RETRACTED_BY_ADMIN:  (_TRASH,  _DELETE, _TRASH,  _TRASH,  _TRASH),
    Cause.REPLACED:            (_YIELD,  _YIELD,  _TRASH,  _TRASH,  _TRASH),
    Cause.EXPIRED:             (_STAY,   _STAY,   _YIELD,  _YIELD,  _TRASH),
    Cause.LAPSED:              (_DELETE, _DELETE, _DELETE, _DELETE, _DELETE),
    Cause.LEFT:                (_STAY,   _STAY,   _DELETE, _DELETE, _DELETE),
    Cause.OUT_OF_SPACE:        (_STAY,   _STAY,   _DELETE, _DELETE, _STAY),
}
# fmt: on


def fate_of(pin: Facts, policy: Policy = None) -> Fate:
    """Return what becomes of a pin once we are sure."""
    if pin.cause is None:
        return Fate.STAY
    fate = _FATES[pin.cause][_KINDS.index(pin.kind)]
    if policy == "expired" and pin.cause is Cause.EXPIRED and pin.kind is not PinKind.KEPT:
        return Fate.TRASH
    if pin.kind not in PinKind.HOSTS or pin.cause is Cause.LAPSED:
        return fate
    if pin.has_expired_message and policy != "expired":
        return Fate.STAY
    if policy or (pin.is_private and fate is Fate.DELETE):
        return fate
    return Fate.TRASH if policy is None and pin.cause in RETRACTIONS else Fate.STAY


def deleted_by(cause: Cause) -> PinKind:
    """Return the kinds of pin that a leave or an eviction deletes."""
    kinds = PinKind(0)
    for kind in _KINDS:
        kinds |= kind if fate_of(Facts(kind, cause)) is Fate.DELETE else PinKind(0)
    return kinds


def decide(pin: Facts, policy: Policy, doubts: Doubt, *, for_space: bool = False) -> Step:
    """Return the next step. ``for_space`` if a call waits for the space that the pin takes."""
    fate = fate_of(pin, policy)
    if fate is Fate.STAY or (fate is Fate.YIELD and not for_space):
        return Step.RESTORE if pin.is_trashed else Step.KEEP
    if pin.is_trashed and doubts & (Doubt.NAMED_ELSEWHERE | Doubt.DRAFT) and pin.kind not in PinKind.CACHED:
        return Step.RESTORE
    if for_space:
        doubts &= ~Doubt.CUT_SHORT  # A device without neighbours could otherwise never free space.
        if pin.is_trashed or pin.cause not in RETRACTIONS:
            doubts &= ~Doubt.RECENT
    is_final = for_space or fate is Fate.DELETE or pin.is_overdue or pin.is_partial
    if pin.is_trashed and not is_final:
        return Step.KEEP
    return Step.WAIT if doubts else Step.DELETE if is_final else Step.TRASH
