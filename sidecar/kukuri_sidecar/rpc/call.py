"""The context passed to each RPC method: the current request and the server's interface."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

if TYPE_CHECKING:
    from asyncio import Task

    from kukuri_sidecar.assembly.live_config import Configured
    from kukuri_sidecar.assembly.node import Node, ShutdownReport
    from kukuri_sidecar.assembly.startup import NodeOptions
    from kukuri_sidecar.events import Event
    from kukuri_sidecar.node.config.file import ConfigFile
    from kukuri_sidecar.node.providers.registry import ProviderRegistry
    from kukuri_sidecar.rpc.feed import Feed
    from kukuri_sidecar.rpc.logs import LogRing
    from kukuri_sidecar.wire.keys import SecretKey

Id = str | int | float | None


class _Server(Protocol):
    """The part of ``rpc.server.Server`` that RPC methods may use. See that class for documentation."""

    bundle: ConfigFile | None
    feed: Feed
    loop_lag_ms: int

    @property
    def node(self) -> Node: ...
    @property
    def providers(self) -> ProviderRegistry: ...
    @property
    def has_node(self) -> bool: ...
    @property
    def logs(self) -> LogRing: ...
    @property
    def openrpc(self) -> bytes: ...
    @property
    def schema_hash(self) -> str: ...
    def uptime_ms(self) -> int: ...
    def emit(self, event: Event) -> None: ...
    def ask(self, question: Event) -> bool: ...
    async def loaded(self) -> None: ...
    async def initialize(self, make_options: Callable[[], NodeOptions]) -> Node: ...
    async def configure(
        self, patch: Mapping[str, object], *, persist: bool, dry_run: bool, is_masked: bool = False
    ) -> Configured: ...
    async def rotate(self, caller: Call, secret: SecretKey) -> Node: ...
    def shutdown(self, deadline_s: float, caller: Call) -> Task[ShutdownReport | None]: ...
    def leave(self) -> None: ...


class Call(Struct):
    """A request in progress: its server, its id, and the actions to run once its response is queued."""

    server: _Server
    request_id: Id
    _after: tuple[Callable[[], object], ...] = ()

    def after_answer(self, action: Callable[[], object]) -> None:
        """Schedule ``action`` to run immediately after this request's response is queued.

        No other output is queued in between.
        """
        self._after += (action,)

    def answered(self) -> None:
        """Run the actions registered with ``after_answer``. The dispatcher calls this exactly once."""
        actions, self._after = self._after, ()
        for action in actions:
            action()
