"""What a service of the node is, and what all services share."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Flag, auto
from typing import Generic, ParamSpec, TypeVar

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.events import Emit
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.keys import SecretKey

Fill = Mapping[str, tuple[int, int]]
"""Name of a bound -> (used, limit)."""


class NetworkChange(Flag):
    """What is different about our place in the network."""

    MOVED = auto()  # other interfaces or another default route, or the machine has slept
    INTERFACE_LOST = auto()  # an address that connections may have used is gone
    ADDRESSES = auto()  # peers have to dial us at other addresses
    HOME_RELAY = auto()
    REBOUND = auto()  # our sockets were replaced
    UDP_RETURNED = auto()  # UDP was blocked and works again
    DHT_RESTARTED = auto()  # the DHT was switched on or off or joined anew, which ended its lookups
    DHT_REPLACED = auto()  # other bootstrap nodes: this DHT has none of our records


class Service:
    """A part of the node that lives as long as the node does. Override what the service needs."""

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Work until cancelled. The next service starts when this one has called ``task_status.started``."""
        task_status.started()

    async def stop(self, deadline: float) -> None:
        """Finish by the monotonic ``deadline``, before ``run`` is cancelled; also after a failed start."""

    def configure(self, config: Config) -> None:
        """Apply a changed configuration, which is valid and cannot be refused."""

    def network_changed(self, change: NetworkChange) -> None:
        """React to a change of the network."""

    def fill(self) -> Fill:
        """Return how full the service's bounds are, for ``metrics.get``."""
        return {}

    def observable(self) -> Sequence[str]:
        """Return in sentences what the service lets others observe, for ``privacy.describe``."""
        return ()


_P = ParamSpec("_P")
_ServiceT = TypeVar("_ServiceT", bound=Service)


class Signal(Generic[_P]):
    """A callback to which services that are built later can listen."""

    def __init__(self) -> None:
        self._listeners: list[Callable[_P, None]] = []

    def connect(self, listener: Callable[_P, None]) -> None:
        """Call ``listener`` whenever the signal is called."""
        self._listeners.append(listener)

    def __call__(self, *args: _P.args, **kwargs: _P.kwargs) -> None:
        """Call every listener."""
        for listener in self._listeners:
            listener(*args, **kwargs)


@dataclass(eq=False, slots=True)
class NodeContext:
    """What every service may use, and the list of services in the order of their start."""

    secret: SecretKey
    config: Config
    emit: Emit
    rng: Rng
    wall_ms: WallMs
    timer_queue: TimerQueue = field(default_factory=TimerQueue)
    services: list[Service] = field(default_factory=list)
    check_addresses: Signal[[]] = field(default_factory=Signal)  # our addresses or relay may have changed

    def add(self, service: _ServiceT) -> _ServiceT:
        """Append a service to the list and return it."""
        self.services.append(service)
        return service

    def configure(self, config: Config) -> None:
        """Give every service a changed configuration."""
        self.config = config
        for service in self.services:
            service.configure(config)

    def network_changed(self, change: NetworkChange) -> None:
        """Tell every service of a change."""
        for service in self.services:
            service.network_changed(change)
