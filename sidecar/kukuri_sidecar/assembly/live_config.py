"""Changes the configuration, at the start or later. Steps that can fail run before any service is updated."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import EnvLocked, InvalidConfig, StorageError
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.net.udp import UdpSockets
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.lower_layers import (
    binds,
    cannot_bind,
)
from kukuri_sidecar.node.config.public_servers import check_test_guard
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.service import NetworkChange, NodeContext
from kukuri_sidecar.wire.addr import SocketAddr

# Relay connections stay this long when we go offline, so that relayed peers hear that we have gone.
GOODBYE_S = 0.05


class Patch(Struct, frozen=True):
    """A change of the configuration that the host has asked for."""

    values: Layer
    persist: bool = False
    is_masked: bool = False


class Configured(Struct, frozen=True):
    """Result of a configuration update: which fields changed, and whether the update was saved to disk."""

    changed: tuple[str, ...]
    is_persisted: bool
    warnings: tuple[str, ...] = ()


class LiveConfig:
    """Changes the configuration of a running node. Holding ``lock`` blocks changes by other tasks."""

    def __init__(self, context: NodeContext, settings: Settings, endpoint: QuicEndpoint) -> None:
        self.lock = anyio.Lock()
        self._context = context
        self._settings = settings
        self._endpoint = endpoint

    async def apply(
        self, patch: Layer, *, persist: bool = False, dry_run: bool = False, is_masked: bool = False
    ) -> Configured:
        """Apply a configuration patch atomically: on error, nothing changes.

        Raises InvalidConfig, EnvLocked or StorageError. An address that cannot be bound causes InvalidConfig.
        """
        async with self.lock:
            change = self._settings.propose(patch, persist=persist, is_masked=is_masked)
            warnings = self._settings.removal_warnings(change) + self._settings.keeper_warnings(change)
            warnings += self._settings.saving_warnings(change) if persist else ()
            warnings += self._settings.exposure_warnings(change)
            for service in self._context.services:
                warnings += tuple(service.left_behind(change.effective.config))
            if dry_run:
                return Configured(change.changed, is_persisted=False, warnings=warnings)
            if change.effective.config.offline and not self._context.config.offline:
                for service in self._context.services:
                    await service.before_silence()
            sockets = _sockets_for(change.effective.config, self._endpoint.bind)
            try:
                is_persisted = persist and await anyio.to_thread.run_sync(self._settings.save, change)
            except BaseException:
                self._endpoint.release(sockets)
                raise
            was_offline, is_offline = self._context.config.offline, change.effective.config.offline
            if is_offline and not was_offline:
                self._endpoint.set_offline(True)
                await anyio.sleep(GOODBYE_S)
            self._settings.accept(change)
            self._update_services(sockets)
            if is_offline and not was_offline:
                for service in reversed(self._context.services):
                    await service.fall_silent()
            elif was_offline and not is_offline:
                self._context.network_changed(NetworkChange.MOVED)  # This ends every back-off.
            return Configured(change.changed, is_persisted, warnings)

    async def change_port(self) -> None:
        """Move each socket that uses an OS-assigned port to a new port. Raises InvalidConfig on failure."""
        async with self.lock:
            self._update_services(
                _sockets_for(self._settings.config, partial(self._endpoint.bind, anew=True))
            )

    def _update_services(self, sockets: UdpSockets) -> None:
        has_moved = self._endpoint.move(sockets)
        self._context.configure(self._settings.for_services())
        if has_moved:
            self._context.network_changed(NetworkChange.REBOUND)


def apply_at_start(settings: Settings, patch: Patch) -> bool:
    """Apply a patch before the node exists, unless a step of ``LiveConfig.apply`` refuses it.

    Returns whether it was applied. Blocks if the patch is to be saved.
    """
    try:
        change = settings.propose(patch.values, persist=patch.persist, is_masked=patch.is_masked)
        config = change.effective.config
        # New addresses are only tried, and send nothing. The start itself judges the present ones.
        is_moving = binds(config) != binds(settings.effective.config)
        _sockets_for(config, UdpSockets if is_moving else lambda *_: UdpSockets(None, None)).close()
        if patch.persist:
            settings.save(change)
    except (InvalidConfig, EnvLocked, StorageError):
        return False
    settings.accept(change)
    return True


def _sockets_for(
    config: Config, bind: Callable[[SocketAddr | None, SocketAddr | None], UdpSockets]
) -> UdpSockets:
    """Return the sockets of ``config``. Raises InvalidConfig if this machine cannot or may not run it."""
    check_test_guard(config)
    try:
        return bind(*binds(config))
    except OSError as exc:
        raise cannot_bind(exc) from exc
