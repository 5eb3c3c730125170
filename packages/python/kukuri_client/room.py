# Generated from aio/room.py by `make schema`. Do not edit.
"""A room for the blocking client. docs/reference/rooms.md describes it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Literal, Protocol, TypeVar, overload

from kukuri_client.rooms.base import RoomBase
from kukuri_client.rooms.diagnosis import Diagnosis
from kukuri_client.rooms.group import Invitation, Person, Role
from kukuri_client.rooms.node import NodeState
from kukuri_client.rooms.notes import Noted, Preview
from kukuri_client.rooms.queries import (
    LEFT_OUT,
    NOT_PRIVATE,
    Senders,
    Where,
    WithPerson,
    filters_of,
    flag,
    mark_of,
    mark_params_of,
    span_of,
)
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.requests import EVERYBODY, REQUEST_S, Handler, Signal
from kukuri_client.rooms.room import FilePath, Listener, RoomState
from kukuri_client.rooms.steps import Steps
from kukuri_client.rooms.streams import Place, device_of, forward_params, listen_params
from kukuri_client.rooms.values import Fetched, Member, Message, Page, Sent, SentPrivate, Signalled, Synced
from kukuri_client.session import Json
from kukuri_client.state import State
from kukuri_client.streams import Exposed, Forward

T = TypeVar("T")


class _Node(Protocol):
    @property
    def _is_forked(self) -> bool: ...

    _state: NodeState

    def _now(self, change: Callable[[], T]) -> T: ...

    def _run(self, steps: Steps[T]) -> T: ...


class Room(RoomBase):
    """A signed topic with its members, messages and files."""

    def __init__(self, state: RoomState, node: _Node) -> None:
        self._state, self._node = state, node
        self.state: State[Any] = State(state.shared, node)
        """The shared map. It needs the option ``state``, or an invitation to a room with it."""

    def on(self, name: str, listener: Listener) -> Callable[[], None]:
        """Listen to an event that docs/reference/rooms.md names, such as ``members``, ``gap`` or ``state``.

        The listener runs in a background thread. Returns a function that removes the listener.
        While ``signal`` has a listener, the room asks the members for their signals.
        """
        remove = self._node._now(lambda: self._state.on(name, listener))
        return (lambda: self._node._now(remove)) if name == "signal" else remove

    def set_me(self, me: Mapping[str, Any]) -> None:
        """Change what the others see of this node."""
        self._node._run(self._state.set_me(me))

    def set_name(self, name: str | None) -> None:
        """Store the name of this node's person for all members. It needs the option ``names``."""
        self._node._run(self._state.names.set_name(name))

    def name_of(self, person: str, *, with_hidden: bool = False) -> str | None:
        """Return a person's stored name, also after a removal, but if ``hidden`` only ``with_hidden``.

        Outside a group, pass a member's id.
        """
        return self._node._run(self._state.names.name_of(person, with_hidden))

    def rename(self, name: str | None) -> None:
        """Change a group's ``name`` for all members. Any member can. It needs the option ``names``."""
        self._node._run(self._state.names.rename(name))

    def send(self, data: object, *, keep: bool = True, to: str = EVERYBODY) -> Sent:
        """Send text, a JSON value or bytes, and wait for its turn. ``keep=False`` skips the history.

        With ``to`` it goes to that member alone, and the call returns once its program has the message.
        Alone in a room without history, it waits until a member has the message, and after 30 s raises
        RpcError with the kind ``no_neighbors``.
        """
        return self._node._run(self._state.send(data, keep, to))

    def send_private(self, person: str, data: object, *, shared_files: bool = False) -> SentPrivate:
        """Send a stored message that only this person of the group and yours can read, by ``with_person``.

        A file from ``share`` or ``add`` is open to all members, so naming one needs ``shared_files=True``.
        """
        return self._node._run(self._state.send_private(person, data, shared_files=shared_files))

    def edit(self, message_id: str, fields: Mapping[str, Any]) -> Sent:
        """Change top-level fields of a stored message of yours. Read with ``folded`` to see the result."""
        return self._node._run(self._state.edit(message_id, fields))

    def react(self, message_id: str, emoji: str, on: bool = True) -> None:
        """React to a stored message, or with ``on=False`` take that back. Repeating a call does no harm."""
        self._node._run(self._state.react(message_id, emoji, on))

    def signal(self, data: object, *, key: str | None = None) -> Signalled:
        """Send a JSON value or bytes, at most 1,024 bytes, straight to the members that listen.

        With a ``key`` only the newest value counts, and it arrives; without, it is sent once. The call waits
        for no member. While the sidecar restarts, the signal is dropped.
        """
        return self._node._run(self._state.signals_out.send(data, key))

    def handle(self, name: str, handler: Handler | None) -> None:
        """Answer the members' requests of this name with ``handler(data, member_id)``; None removes it.

        Each call runs in a thread of its own. A handler with a parameter ``signal`` gets a
        ``threading.Event`` that is set once nobody waits for the answer.
        A handler with a further parameter ``person`` gets the member's person in a group.
        The member gets the text of a ``HandlerError``. Any other error is logged, and they get "failed".
        """
        self._node._run(self._state.requests.handle(name, handler))

    def request(
        self,
        member_id: str,
        name: str,
        data: object = None,
        *,
        timeout_s: float = REQUEST_S,
        signal: Signal | None = None,
    ) -> Any:
        """Return what a member's handler answers. Setting the event ``signal`` cancels the request.

        Raises RpcError, with a ``kind`` such as ``no_handler``, ``handler_failed``, ``member_absent`` or
        ``request_timeout``.
        """
        return self._node._run(self._state.requests.request(member_id, name, data, timeout_s, signal))

    def expose(self, name: str, port_or_path: Place) -> Exposed:
        """Let the members of a private room or a group reach a local port or Unix socket under this name.

        The service sees them all as localhost. This lasts through restarts, until ``close`` or the room ends.
        """
        streams = self._state.streams
        exposed = Exposed("stream.listen", listen_params(name, port_or_path), streams, self._node)
        self._node._run(streams.add(exposed))
        return exposed

    def forward(
        self,
        member: str | Member | Person,
        name: str,
        *,
        port: int | None = None,
        path: FilePath | None = None,
    ) -> Forward:
        """Open a local port, by default any, or a Unix socket that leads to what a member exposes.

        A person stands for its only device. The event ``stream_failed`` says why a connection was reset.
        """
        params = forward_params(device_of(member, self.people, self._node._state.id), name, port, path)
        forward = Forward("stream.forward", params, self._state.streams, self._node)
        self._node._run(self._state.streams.add(forward))
        return forward

    def messages(
        self,
        *,
        past: bool = False,
        after: str | None = None,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = False,
        unread: str | bool = False,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
    ) -> Messages:
        """Iterate each message once, including your own.

        With ``past``, the stored ones come first. With ``after``, it continues from that ``position``.
        The filters are those of ``history``. With ``folded``, a message comes again with ``changed`` when it
        is edited or its reactions change.
        """
        filters = filters_of(
            where, search, search_fields, with_person, from_, not_from, folded, unread, muted
        ) | span_of(since_ms, until_ms)
        return Messages(self._node._now(lambda: self._state.messages(past, after, filters)), self._node)

    def history(
        self,
        *,
        before: str | None = None,
        after: str | None = None,
        around: str | None = None,
        limit: int = 50,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = False,
        unread: str | bool = False,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
        with_hidden: bool = False,
    ) -> Page:
        """Return the newest stored messages, those before or after a page, or those around a message's id.

        ``where`` has values of top-level fields: None matches an absent one, a list any of its values.
        ``search`` has words that must all occur. ``with_person``, an id or True, gives only private messages.
        ``from_`` and ``not_from`` list devices or persons, and ``unread`` names a mark of ``mark_read``.
        ``folded`` leaves out edits and reactions, and applies them to their messages.
        ``muted`` is like ``not_from``, but their reactions are not applied either.
        ``since_ms`` and ``until_ms`` bound ``sort_time``, or else ``time``. The end is not included.
        ``with_hidden`` adds the messages of ``hidden`` persons, marked. Not with ``search`` or ``folded``.
        """
        filters = filters_of(
            where, search, search_fields, with_person, from_, not_from, folded, unread, muted
        ) | span_of(since_ms, until_ms)
        filters |= flag("with_hidden", with_hidden)
        return self._node._run(self._state.history(limit, filters, before=before, after=after, around=around))

    @overload
    def count(
        self,
        *,
        by: None = None,
        read: Mapping[str, int] | None = None,
        others_only: bool = False,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = False,
        unread: str | bool = False,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
    ) -> int: ...

    @overload
    def count(
        self,
        *,
        by: str,
        read: Mapping[str, int] | None = None,
        others_only: bool = False,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = False,
        unread: str | bool = False,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
    ) -> dict[str, int]: ...

    def count(
        self,
        *,
        by: str | None = None,
        read: Mapping[str, int] | None = None,
        others_only: bool = False,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = False,
        unread: str | bool = False,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
    ) -> int | dict[str, int]:
        """Count the stored messages that pass the filters of ``history``.

        ``read`` has for each ``author`` the ``time`` up to which its messages do not count.
        With ``by``, a field whose values ``where`` lists, return the number for each value.
        """
        filters = filters_of(
            where, search, search_fields, with_person, from_, not_from, folded, unread, muted
        ) | span_of(since_ms, until_ms)
        if by is not None:
            return self._node._run(self._state.count_by(by, filters, read, others_only))
        return self._node._run(self._state.count(filters, read, others_only))

    def unread(
        self,
        mark: str = "",
        *,
        where: Where | None = None,
        search: str | None = None,
        search_fields: Sequence[str] | None = None,
        with_person: WithPerson = NOT_PRIVATE,
        from_: Senders = LEFT_OUT,
        not_from: Senders = LEFT_OUT,
        muted: Senders = LEFT_OUT,
        folded: bool = True,
        since_ms: int = LEFT_OUT,
        until_ms: int = LEFT_OUT,
    ) -> int:
        """Count the messages of others that a mark does not cover, by default without edits and reactions."""
        filters = filters_of(
            where, search, search_fields, with_person, from_, not_from, folded, mark_of(mark), muted
        ) | span_of(since_ms, until_ms)
        return self._node._run(self._state.count(filters))

    def mark_read(
        self, mark: str = "", *, up_to: str = LEFT_OUT, with_person: WithPerson = NOT_PRIVATE
    ) -> None:
        """Note that the user has read what is stored, or what is sorted up to the message ``up_to``.

        ``mark`` is a name of your choice, such as a channel's. ``with_person`` marks private messages.
        """
        self._node._run(self._state.mark_read(mark_params_of(mark, up_to, with_person)))

    def synced(
        self, *, sent: bool = False, timeout_s: float = 30.0, on_progress: Listener | None = None
    ) -> Synced:
        """Wait until this node has caught up with its neighbours. A time-out is no error: see ``state``.

        With ``sent``, also wait until ``unsent`` is false.
        """
        return self._node._run(self._state.synced(timeout_s, on_progress, sent))

    def diagnose(self, *, timeout_s: float = 12.0) -> Diagnosis:
        """Say why nobody is found or data does not pass. A healthy room has no ``findings``."""
        return self._node._run(self._state.diagnose(timeout_s))

    def retract(self, message_id: str) -> None:
        """Delete a stored message of yours from every member's history.

        In a group, your other devices and admins can delete it too.
        """
        self._node._run(self._state.retract(message_id))

    @overload
    def share(
        self,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        copy: bool = True,
        skip_links: bool = False,
        with_id: Literal[False] = False,
    ) -> Json: ...

    @overload
    def share(
        self,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        copy: bool = True,
        skip_links: bool = False,
        with_id: Literal[True],
    ) -> tuple[Json, str]: ...

    def share(
        self,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        copy: bool = True,
        skip_links: bool = False,
        with_id: bool = False,
    ) -> Json | tuple[Json, str]:
        """Offer a file, or up to 750 KiB of bytes, and send ``{**fields, "file": file}``. Return ``file``.

        It is copied into the sidecar's store unless ``copy`` is false, and the call fails if it does not fit.
        A folder with a symbolic link needs ``skip_links``.
        With ``with_id``, return ``file`` and the id of the message, which ``retract`` takes.
        """
        file, message_id = self._node._run(self._state.share(source, name, fields or {}, copy, skip_links))
        return (file, message_id) if with_id else file

    @overload
    def share_private(
        self,
        person: str,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        with_id: Literal[False] = False,
    ) -> Json: ...

    @overload
    def share_private(
        self,
        person: str,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        with_id: Literal[True],
    ) -> tuple[Json, str]: ...

    def share_private(
        self,
        person: str,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        fields: Mapping[str, Any] | None = None,
        with_id: bool = False,
    ) -> Json | tuple[Json, str]:
        """Encrypt a file for one person of a group, and send them ``{**fields, "privateFile": file}``.

        Return ``file``, whose ticket holds the key, and with ``with_id`` also the id of the message.
        """
        file, message_id = self._node._run(self._state.share_private(person, source, name, fields or {}))
        return (file, message_id) if with_id else file

    def add(
        self,
        source: FilePath | bytes,
        *,
        name: str | None = None,
        copy: bool = True,
        skip_links: bool = False,
    ) -> Json:
        """Offer a file as ``share`` does, but send nothing. Put the result into the state or a message."""
        return self._node._run(self._state.add(source, name, copy, skip_links))

    def remove_file(self, file: Mapping[str, Any]) -> bool:
        """Remove this device's copy, but no file at a path of yours. Return whether the room had one."""
        return self._node._run(self._state.remove_file(file))

    def file_usage(self) -> Json:
        """Return ``files``, ``stored_bytes``, ``mirrored_bytes``, ``spare_bytes`` and ``trash_bytes``."""
        return self._node._run(self._state.file_usage())

    def kept(self, file: Mapping[str, Any], *, timeout_s: float = 30.0) -> str:
        """Wait until a keeper holds a file, and return the ``state`` of ``blob.kept``."""
        return self._node._run(self._state.kept(file, timeout_s))

    def fetch(
        self,
        file: Mapping[str, Any],
        *,
        path: FilePath | None = None,
        overwrite: bool = False,
        on_progress: Listener | None = None,
        wait: bool = False,
    ) -> Fetched:
        """Download and verify a file, by default into the sidecar's store.

        With ``wait``, the call waits while nobody who has the file is online.
        """
        return self._node._run(self._state.fetch(file, path, overwrite, on_progress, wait))

    @overload
    def invite(self, *, approval: Literal[True]) -> Noted: ...

    @overload
    def invite(
        self,
        role: str = "member",
        *,
        uses: int | None = None,
        expires_s: float | None = None,
        approval: bool = False,
    ) -> str: ...

    def invite(
        self,
        role: str = "member",
        *,
        uses: int | None = None,
        expires_s: float | None = None,
        approval: bool = False,
    ) -> str:
        """Return a string for ``join``. That of a private room is a secret.

        That of a group admits ``uses`` times, by default once, and for ``expires_s``, by default 7 days.
        With ``approval`` it only lets people ask the admins, and may be published. Show its ``notes``.
        """
        return self._node._run(self._state.group.invite(role, uses, expires_s, approval=approval))

    def admitted(self, *, timeout_s: float = 60.0) -> None:
        """Wait until a member has let this node into the group. In a private room, return at once.

        Raises RpcError: ``invitation_used``, ``invitation_expired``, ``invitation_withdrawn``, ``removed``,
        ``join_declined``, at the time-out ``not_admitted``, or in a public room ``access_mismatch``.
        """
        self._node._run(self._state.admitted(timeout_s))

    def link(self, *, expires_s: float | None = None, private_messages: bool = False) -> str:
        """Return a secret string for ``join``, with which one more device becomes this node's person.

        With ``private_messages``, that device also gets the earlier conversations.
        """
        return self._node._run(self._state.group.invite("device", None, expires_s, private_messages))

    def invitations(self) -> list[Invitation]:
        """Return a group's invitations and links, whoever has made them."""
        return self._node._run(self._state.group.invitations())

    def withdraw(self, invitation_id: str) -> Noted | None:
        """Withdraw one of ``invitations``. Return a warning in English, or None."""
        return self._node._run(self._state.group.withdraw(invitation_id))

    def remove(
        self, whom: str, *, device_only: bool = False, hide_messages: bool = False, discard: bool = False
    ) -> Noted | None:
        """Remove a keeper, or a person by its id or that of a device. Return a warning in English, or None.

        With ``device_only``, the person's other devices stay. ``hide_messages`` also hides all that the
        person wrote, even after an earlier removal. Removing oneself or a keeper can fail with
        ``last_copy``, and takes ``discard`` as ``leave`` does.
        """
        return self._node._run(self._state.group.remove(whom, device_only, hide_messages, discard))

    def preview_remove(
        self, whom: str, *, device_only: bool = False, hide_messages: bool = False
    ) -> Preview | None:
        """Return the warning that ``remove`` would give, and change nothing."""
        params = {"endpoint_id": whom, "device_only": device_only, **flag("hide_messages", hide_messages)}
        return self._node._run(self._state.group.preview("group.remove", **params))

    def unhide(self, whom: str) -> Noted | None:
        """Show the messages of one of ``hidden`` again, who stays removed. Return a warning, or None."""
        return self._node._run(self._state.group.moderate("group.unhide", endpoint_id=whom))

    def set_read_only(self, whom: str, read_only: bool = True) -> Noted | None:
        """Forbid or allow a person to write. An old or modified app can still write."""
        steps = self._state.group.moderate("group.set_read_only", endpoint_id=whom, read_only=read_only)
        return self._node._run(steps)

    def set_admins_only(self, admins_only: bool = True) -> Noted | None:
        """Let only admins post, or everybody again. An old or modified app can still post."""
        return self._node._run(self._state.group.moderate("group.set_admins_only", admins_only=admins_only))

    def set_expiry(self, hours: int | None, *, discard: bool = False) -> Noted | None:
        """Have every device and keeper erase each message after 24 to 87,600 hours, or with None never.

        A new or shorter period needs ``discard`` unless the group is empty. The warning names who does not
        erase yet.
        """
        return self._node._run(self._state.group.set_expiry(hours, discard))

    def approve(self, device_id: str) -> Noted | None:
        """Let one of ``join_requests`` in. Return a warning in English, or None."""
        return self._node._run(self._state.group.moderate("group.approve", endpoint_id=device_id))

    def decline(self, device_ids: str | Iterable[str]) -> Noted | None:
        """Turn down one of ``join_requests``, or up to 256 at the cost of one. Return a warning, or None."""
        return self._node._run(self._state.group.decline(device_ids))

    def confirm(self, whom: str) -> Noted | None:
        """Bring back one of ``in_doubt``. Return a warning in English, or None."""
        return self._node._run(self._state.group.confirm(whom))

    def enrol(self) -> Noted | None:
        """Get this group one of the configuration's ``keepers``, later. Return a warning, or None."""
        return self._node._run(self._state.group.enrol())

    def revert(self, whom: str) -> tuple[int, int]:
        """Write back the values that late writes have replaced. Return the numbers restored and skipped."""
        return self._node._run(self._state.group.revert(whom))

    def set_role(self, whom: str, role: Role, *, force: bool = False) -> Noted | None:
        """Change the role of a person, given by its id or that of a device. Return a warning, or None.

        Only an owner can. ``force`` makes a second owner although devices may be too old for that.
        """
        return self._node._run(self._state.group.set_role(whom, role, force=force))

    def preview_set_role(self, whom: str, role: Role, *, force: bool = False) -> Preview | None:
        """Return the warning that ``set_role`` would give, and change nothing."""
        steps = self._state.group.preview("group.set_role", endpoint_id=whom, role=role, force=force)
        return self._node._run(steps)

    def export_key(self, *, forget: bool = False) -> str:
        """Return a secret that never expires, with which ``join`` restores this person.

        ``forget`` also erases the key here, so save the result of a call without it first.
        """
        return self._node._run(self._state.group.export_key(forget))

    def leave(self, *, discard: bool = False, remove_files: bool = False) -> Noted | None:
        """Leave for good and delete the history, with ``remove_files`` also the files in the store.

        This device then stops being a member of a group. To keep the history, close the node instead.
        If that would lose something, it fails with ``last_copy`` and the room goes on; ``discard`` insists.
        Return a warning in English, or None.
        """
        return self._node._run(self._node._state.leave(self._state, remove_files, discard))

    def preview_leave(self, *, remove_files: bool = False) -> Preview | None:
        """Return the warning that ``leave`` would give as far as it is known now, and change nothing."""
        return self._node._run(self._state.preview_leave(remove_files))


class Messages(Iterator[Message]):
    """An iterator over a room's messages. It ends with the room."""

    def __init__(self, reader: Reader, node: _Node) -> None:
        self._reader, self._node = reader, node

    def __next__(self) -> Message:
        return self.get()

    def get(self, timeout_s: float | None = None) -> Message:
        """Return the next message. Raises TimeoutError, or StopIteration at the end."""
        if message := self._node._run(self._reader.take(timeout_s)):
            return message
        raise StopIteration

    def close(self) -> None:
        """End the iterator. One that is kept but not read can block the node's events."""
        if not self._node._is_forked:
            self._node._now(self._reader.close)
