"""The client for asyncio and trio. It needs anyio, and has the names of the blocking client.

async with Sidecar() as sidecar:
    events = await sidecar.subscribe(types=["topic.*"])
    await sidecar.call("initialize", api_version=1, ephemeral=True)
    async for event in events:
        print(event["type"])
"""

from importlib.util import find_spec

if find_spec("anyio") is None:
    raise ModuleNotFoundError("kukuri_client.aio needs anyio: pip install anyio", name="anyio")

from kukuri_client import (
    MAX_WAITING_EVENTS,
    Diagnosis,
    Doubt,
    Entry,
    Fetched,
    Finding,
    Gap,
    HandlerError,
    Invitation,
    JoinRequest,
    Late,
    Member,
    Message,
    Note,
    Noted,
    Page,
    Person,
    Preview,
    Progress,
    Reaction,
    RestartedEvent,
    Retracted,
    RpcError,
    Sent,
    SentPrivate,
    SidecarClosed,
    SidecarExit,
    SidecarTooOld,
    Signal,
    Signalled,
    Synced,
    TestNetwork,
    UnsentFile,
    find_sidecar,
    tidy_name,
)
from kukuri_client.aio.account import AsyncAccount as Account
from kukuri_client.aio.client import AsyncSidecar as Sidecar
from kukuri_client.aio.keep import AsyncKeptSidecar as KeptSidecar
from kukuri_client.aio.kukuri import AsyncKukuri as Kukuri
from kukuri_client.aio.kukuri import AsyncMessages as Messages
from kukuri_client.aio.kukuri import AsyncRoom as Room
from kukuri_client.aio.notifications import AsyncNotifications as Notifications
from kukuri_client.aio.provide import AsyncProvider as Provider
from kukuri_client.aio.state import AsyncState as State
from kukuri_client.aio.state import AsyncWatch as Watch
from kukuri_client.aio.streams import AsyncExposed as Exposed
from kukuri_client.aio.streams import AsyncForward as Forward
from kukuri_client.aio.subscription import AsyncNodeSubscription as NodeSubscription
from kukuri_client.aio.subscription import AsyncSubscription as Subscription
from kukuri_client.rooms.account import (
    AccountDevice,
    AccountInfo,
    AccountRoom,
    DeviceFetch,
    DeviceMove,
    DeviceRemoval,
    FetchProgress,
    UnreadableFile,
)
from kukuri_client.rooms.checks import Invalid
from kukuri_client.rooms.settings import Settings
from kukuri_client.rooms.streams import Caller, StreamFailure

__all__ = ["KeptSidecar", "Kukuri", "Messages", "Room", "Sidecar", "State", "Subscription", "Watch"]
__all__ += [
    "Account",
    "AccountDevice",
    "AccountInfo",
    "AccountRoom",
    "Authors",
    "DeviceFetch",
    "DeviceMove",
    "DeviceRemoval",
    "Diagnosis",
    "Doubt",
    "Entry",
    "FetchProgress",
    "Fetched",
    "Finding",
    "Gap",
    "Invalid",
    "Invitation",
    "JoinRequest",
    "Late",
    "Member",
    "Message",
    "Note",
    "Noted",
    "Notifications",
    "Page",
    "Person",
    "Preview",
    "Progress",
    "Reaction",
    "Retracted",
    "Sent",
    "SentPrivate",
    "Settings",
    "Signal",
    "Signalled",
    "Synced",
    "TestNetwork",
    "UnreadableFile",
    "UnsentFile",
]
__all__ += ["Caller", "Exposed", "Forward", "NodeSubscription", "Provider", "RestartedEvent", "StreamFailure"]
__all__ += ["HandlerError", "RpcError", "SidecarClosed", "SidecarExit", "SidecarTooOld"]
__all__ += ["MAX_WAITING_EVENTS"]
__all__ += ["find_sidecar", "tidy_name"]
