"""A client for kukuri-sidecar: standard library only, safe to call from several threads.

    with Sidecar() as sidecar:
        events = sidecar.subscribe(types=["topic.*"])
        sidecar.call("initialize", api_version=1, ephemeral=True)
        for event in events:
            print(event["type"])

``kukuri_client.aio`` has the same names for asyncio and trio.
"""

from kukuri_client.client import Sidecar
from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.feed import MAX_WAITING_EVENTS
from kukuri_client.find import find_sidecar
from kukuri_client.keep import KeptSidecar
from kukuri_client.launch import GRACE_S as GRACE_S
from kukuri_client.names import tidy_name
from kukuri_client.restarts import FIRST_PAUSE_S as FIRST_PAUSE_S
from kukuri_client.session import TIMEOUT_S as TIMEOUT_S
from kukuri_client.session import Json as Json
from kukuri_client.subscription import Subscription

__all__ = [
    "MAX_WAITING_EVENTS",
    "KeptSidecar",
    "RpcError",
    "Sidecar",
    "SidecarExit",
    "Subscription",
    "find_sidecar",
    "tidy_name",
]
