"""The attributes of a room, which are the same in both clients."""

from __future__ import annotations

from kukuri_client.rooms.group import Doubt, DoubtReason, JoinRequest, Person, RequestState, Role, Standing
from kukuri_client.rooms.notes import Note, Noted
from kukuri_client.rooms.room import RoomState
from kukuri_client.rooms.settings import Settings
from kukuri_client.rooms.values import Member
from kukuri_client.session import Json


class RoomBase:
    """Read-only views of a room's state."""

    _state: RoomState

    @property
    def id(self) -> str:
        """The topic id, for ``call``."""
        return self._state.id

    @property
    def name(self) -> str | None:
        """The room's name, also if it was joined by an invitation."""
        return self._state.name

    @property
    def access(self) -> str:
        """``public``, ``private`` or ``keeper``."""
        return self._state.access

    @property
    def fingerprint(self) -> str:
        """Eight digits to compare with a member: if they differ, so does the name or the password.

        Do not log them, as they help to guess a password.
        """
        return self._state.fingerprint

    @property
    def joined_at(self) -> int | None:
        """Unix time in milliseconds at which this node first joined; None if an older version did."""
        return self._state.joined_at

    @property
    def settings(self) -> Settings | None:
        """This node's settings as of the last ``join``."""
        return self._state.settings

    @property
    def me(self) -> Json:
        """What the others see of this node."""
        return self._state.me

    @property
    def note(self) -> Noted | None:
        """What the sidecar has warned of at the last join, in English. The logger ``kukuri`` gets it once."""
        return self._state.note

    @property
    def notes(self) -> list[Note]:
        """The items of ``note``."""
        return list(self._state.note.notes) if self._state.note else []

    @property
    def members(self) -> list[Member]:
        """Everybody who is here, this node first."""
        return self._state.members

    @property
    def standing(self) -> Standing | None:
        """Whether this node is in the group, such as ``waiting`` or ``active``; None in other rooms."""
        return self._state.group.view.standing

    @property
    def people(self) -> list[Person]:
        """A group's persons, online or not. Empty in other rooms, and until this node is let in."""
        return self._state.names.people

    @property
    def keepers(self) -> list[str]:
        """The endpoint ids of a group's keepers."""
        return self._state.group.view.keepers

    @property
    def person(self) -> str | None:
        """This node's person; None unless it is in a group, and for a keeper."""
        return self._state.group.view.person

    @property
    def role(self) -> Role | None:
        """The role of this node's person."""
        return self._state.group.view.role

    @property
    def doubt(self) -> DoubtReason | None:
        """Why this device is in doubt, or None."""
        return self._state.group.view.doubt

    @property
    def in_doubt(self) -> list[Doubt]:
        """Who waits for an admin's decision."""
        return self._state.group.view.in_doubt

    @property
    def join_requests(self) -> list[JoinRequest]:
        """For an admin: who asks to get in, until ``approve`` or ``decline``."""
        return list(self._state.group.view.join_requests)

    @property
    def join_requests_full(self) -> bool:
        """For an admin: whether further requests are turned away until some are decided."""
        return self._state.group.view.join_requests_full

    @property
    def awaits_approval(self) -> bool:
        """Whether this node waits for an admin's decision."""
        return self._state.group.view.awaits_approval

    @property
    def request_state(self) -> RequestState | None:
        """While ``awaits_approval``: ``unsent``, ``held`` by a member or keeper, or refused as ``busy``."""
        return self._state.group.view.request

    @property
    def other_device_asks(self) -> bool:
        """Whether this node sends no request, and follows another device of the account."""
        return self._state.group.view.other_device_asks

    @property
    def admins_only(self) -> bool:
        """Whether only admins can post, edit and write shared keys."""
        return self._state.group.view.admins_only

    @property
    def expiry_hours(self) -> int | None:
        """How long a group's messages live, or None if they stay."""
        return self._state.group.view.expiry_hours

    @property
    def hidden(self) -> list[str]:
        """The persons whose messages are hidden."""
        return list(self._state.group.view.hidden)

    @property
    def away(self) -> list[Person]:
        """Persons without a device, who can return by their key until they are removed."""
        return list(self._state.group.view.away)

    @property
    def pending_handovers(self) -> list[str]:
        """Linked devices to which this one has yet to send earlier private messages."""
        return list(self._state.group.view.pending_handovers)

    @property
    def is_last_admin(self) -> bool:
        """Whether nobody can invite once this device has left."""
        return self._state.group.view.is_last_admin

    @property
    def has_person_key(self) -> bool:
        """Whether this device can ``link``, ``export_key``, and remove its person's other devices."""
        return self._state.group.view.has_person_key
