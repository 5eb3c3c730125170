"""A person's account for asyncio and trio. docs/guides/devices.md describes it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from kukuri_client.aio.state import AsyncState, _Node
from kukuri_client.rooms.account import (
    AccountInfo,
    AccountState,
    DeviceFetch,
    DeviceMove,
    DeviceRemoval,
    move_of,
    removal_of,
)
from kukuri_client.rooms.notes import Noted, Preview, log_warning, preview_of, warning_of
from kukuri_client.rooms.room import Listener


class AsyncAccount:
    """Makes groups follow the person to each of their devices."""

    def __init__(self, state: AccountState, node: _Node) -> None:
        self._state, self._node = state, node
        self.settings: AsyncState[Any] = AsyncState(state.shared, node)
        """A map of up to 1 MiB that the person's devices share. It is not for secrets."""

    async def get(self) -> AccountInfo:
        """Return the devices, the groups and the name. ``standing`` is None without an account."""
        return await self._node._run(self._state.read())

    async def create(self, *, private_messages: bool = True, name: str | None = None) -> str:
        """Make an account with this device's groups, and return its recovery secret, which nobody stores."""
        told = await self._change("create", private_messages=private_messages, name=name)
        log_warning(warning_of(told))
        return str(told["recovery"])

    async def unlock(self, recovery: str) -> None:
        """Allow ``link``, ``remove`` and ``release`` for ten minutes."""
        await self._change("unlock", recovery=recovery)

    async def lock(self) -> None:
        """Lock at once, which withdraws unused links for devices."""
        await self._change("lock")

    async def link(self, *, role: Literal["device", "keeper"] = "device", name: str | None = None) -> str:
        """Return a secret string with which one device or keeper joins the account."""
        return str((await self._change("link", role=role, name=name))["link"])

    async def join(
        self,
        secret: str,
        *,
        peers: Sequence[str] = (),
        private_messages: bool = True,
        name: str | None = None,
        same_device: bool = False,
    ) -> None:
        """Join by a link or the recovery secret. Ask the user first: a stranger's link collects keys."""
        await self._change(
            "join",
            secret=secret,
            bootstrap=peers,
            private_messages=private_messages,
            name=name,
            same_device=same_device,
        )

    async def fetch(self, device_id: str, *, on_progress: Listener | None = None) -> DeviceFetch:
        """Fetch all that another device holds. That device then calls ``finish_move``."""
        return await self._node._run(self._state.fetch(device_id, on_progress))

    async def finish_move(
        self, device_id: str, *, without: Sequence[str] = (), remove_files: bool = False
    ) -> DeviceMove:
        """Erase the groups that the new device confirms to hold whole, and leave the account.

        No other room is erased. Unless ``without`` names it, the call fails with ``move_incomplete``.
        """
        return await self._node._run(self._state.finish_move(device_id, without, remove_files))

    async def preview_finish_move(self, device_id: str) -> DeviceMove:
        """Have the new device fetch what it lacks, and return what ``finish_move`` would. Leave nothing."""
        return move_of(await self._node._run(self._state.preview("finish_move", endpoint_id=device_id)))

    async def remove(self, device_id: str) -> DeviceRemoval:
        """Remove a device from the account and all its groups, for good."""
        return removal_of(await self._change("remove", endpoint_id=device_id))

    async def preview_remove(self, device_id: str) -> DeviceRemoval:
        """Return what ``remove`` would as far as it is known now, and change nothing."""
        return removal_of(await self._node._run(self._state.preview("remove", endpoint_id=device_id)))

    async def add_room(self, room_id: str, *, same_device: bool = False) -> None:
        """Share a ``local`` group with the other devices, or enter an ``offered`` one."""
        await self._change("add", topic_id=room_id, same_device=same_device)

    async def forget_room(self, room_id: str) -> None:
        """Stop listing a group that this device is not in. Its key stays, so ``add_room`` still enters it."""
        await self._change("forget", topic_id=room_id)

    async def release(self, device_id: str) -> None:
        """Let a ``held`` device get groups again."""
        await self._change("add", endpoint_id=device_id)

    async def leave(self, *, discard: bool = False) -> Noted | None:
        """Leave the account and keep the groups. Returns a warning in English, or None.

        It fails with ``last_copy`` if that would erase a last key; ``discard`` insists.
        """
        note = warning_of(await self._change("leave", discard=discard))
        log_warning(note)
        return note

    async def preview_leave(self) -> Preview | None:
        """Return the warning that ``leave`` would give, and change nothing."""
        return preview_of(await self._node._run(self._state.preview("leave")))

    async def set_name(self, name: str | None) -> None:
        """Name the person in all groups with ``names``, except where they have a different name."""
        await self._node._run(self._state.set_name(name))

    async def _change(self, verb: str, **params: object) -> Any:
        return await self._node._run(self._state.change(verb, **params))
