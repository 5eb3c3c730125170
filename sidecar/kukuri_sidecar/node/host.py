"""All that the node asks of its host, besides emitting events."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct, field

from kukuri_sidecar.events import Event, HandOver
from kukuri_sidecar.figures import RpcFigures


class RpcStatus(Struct, frozen=True):
    """State of the JSON-RPC connection to the host application, supplied by the RPC layer."""

    rpc: RpcFigures = field(default_factory=lambda: RpcFigures(0, 0, 0, 0, 0))
    tasks: int = 0
    loop_lag_p99_ms: int = 0
    # True while a write to the application blocks because the application is not reading.
    is_deaf: bool = False
    writes: int = 0
    fill: Mapping[str, tuple[int, int]] = field(default_factory=dict)


class Host(Struct):
    """The node's questions to its host, which name a topic by its id in hex.

    The defaults stand for a server, which has no host.
    """

    # Whether it keeps up with a topic's messages, and with its changes of state.
    takes_messages: Callable[[str], bool] = lambda _topic: True
    takes_changes: Callable[[str], bool] = lambda _topic: True
    # Whether the reader of a named or unnamed cursor can take a live or a stored entry.
    takes_entries: Callable[[str, str | None, bool], bool] = lambda _topic, _cursor, _is_live: True
    hears_messages: Callable[[str], bool] = lambda _topic: True  # If not, fetched ones make no events.
    hand_over: HandOver = lambda _event, _done: False  # Passes on a direct message if anybody listens.
    ask: Callable[[Event], bool] = lambda _event: False  # Emits an event if anybody listens.
    status: Callable[[], RpcStatus] = RpcStatus
