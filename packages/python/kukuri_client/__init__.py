"""A client for kukuri-sidecar: standard library only, safe to call from several threads.

    with Kukuri.open("garden") as node:
        room = node.join("roses", history=True)
        room.send({"text": "hello"})
        for message in room.messages():
            print(message.data)

``kukuri_client.aio`` has the same names for asyncio and trio.
"""

from kukuri_client.account import Account
from kukuri_client.client import Sidecar
from kukuri_client.errors import HandlerError, RpcError, SidecarClosed, SidecarExit, SidecarTooOld
from kukuri_client.feed import MAX_WAITING_EVENTS, RestartedEvent
from kukuri_client.find import find_sidecar
from kukuri_client.keep import KeptSidecar
from kukuri_client.kukuri import Kukuri, Messages, Room
from kukuri_client.names import tidy_name
from kukuri_client.network import TestNetwork
from kukuri_client.notifications import Notifications
from kukuri_client.provide import Provider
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
from kukuri_client.rooms.authors import Authors
from kukuri_client.rooms.checks import Invalid
from kukuri_client.rooms.diagnosis import Diagnosis, Finding
from kukuri_client.rooms.group import Doubt, Invitation, JoinRequest, Late, Person
from kukuri_client.rooms.notes import Note, Noted, Preview
from kukuri_client.rooms.settings import Settings
from kukuri_client.rooms.streams import Caller, StreamFailure
from kukuri_client.rooms.values import (
    Entry,
    Fetched,
    Gap,
    Member,
    Message,
    Page,
    Progress,
    Reaction,
    Retracted,
    Sent,
    SentPrivate,
    Signal,
    Signalled,
    Synced,
    UnsentFile,
)
from kukuri_client.session import Json as Json
from kukuri_client.state import State, Watch
from kukuri_client.streams import Exposed, Forward
from kukuri_client.subscription import NodeSubscription, Subscription

__all__ = [
    "MAX_WAITING_EVENTS",
    "Account",
    "AccountDevice",
    "AccountInfo",
    "AccountRoom",
    "Authors",
    "Caller",
    "DeviceFetch",
    "DeviceMove",
    "DeviceRemoval",
    "Diagnosis",
    "Doubt",
    "Entry",
    "Exposed",
    "FetchProgress",
    "Fetched",
    "Finding",
    "Forward",
    "Gap",
    "HandlerError",
    "Invalid",
    "Invitation",
    "JoinRequest",
    "KeptSidecar",
    "Kukuri",
    "Late",
    "Member",
    "Message",
    "Messages",
    "NodeSubscription",
    "Note",
    "Noted",
    "Notifications",
    "Page",
    "Person",
    "Preview",
    "Progress",
    "Provider",
    "Reaction",
    "RestartedEvent",
    "Retracted",
    "Room",
    "RpcError",
    "Sent",
    "SentPrivate",
    "Settings",
    "Sidecar",
    "SidecarClosed",
    "SidecarExit",
    "SidecarTooOld",
    "Signal",
    "Signalled",
    "State",
    "StreamFailure",
    "Subscription",
    "Synced",
    "TestNetwork",
    "UnreadableFile",
    "UnsentFile",
    "Watch",
    "find_sidecar",
    "tidy_name",
]
