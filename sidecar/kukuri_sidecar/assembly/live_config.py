"""Changes the configuration at run time. Steps that can fail run before any service is updated."""

from __future__ import annotations

import anyio
from msgspec import Struct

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

# Relay connections stay this long when we go offline, so that relayed peers hear that we have gone.
GOODBYE_S = 0.05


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

    async def apply(self, patch: Layer, *, persist: bool = False, dry_run: bool = False) -> Configured:
        """Apply a configuration patch atomically: on error, nothing changes.

        Raises InvalidConfig, EnvLocked or StorageError. An address that cannot be bound causes InvalidConfig.
        """
        async with self.lock:
            change = self._settings.propose(patch, persist=persist)
            warnings = self._settings.removal_warnings(change) + self._settings.keeper_warnings(change)
            warnings += self._settings.saving_warnings(change) if persist else ()
            warnings += self._settings.exposure_warnings(change)
            for service in self._context.services:
                warnings += tuple(service.left_behind(change.effective.config))
            if dry_run:
                return Configured(change.changed, is_persisted=False, warnings=warnings)
            check_test_guard(change.effective.config)
            if change.effective.config.offline and not self._context.config.offline:
                for service in self._context.services:
                    await service.before_silence()
            sockets = self._bind(change.effective.config)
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
            self._update_services(self._bind(self._settings.config, anew=True))

    def _bind(self, config: Config, *, anew: bool = False) -> UdpSockets:
        try:
            return self._endpoint.bind(*binds(config), anew=anew)
        except OSError as exc:
            raise cannot_bind(exc) from exc

    def _update_services(self, sockets: UdpSockets) -> None:
        has_moved = self._endpoint.move(sockets)
        self._context.configure(self._settings.for_services())
        if has_moved:
            self._context.network_changed(NetworkChange.REBOUND)
