"""Each limit on received direct messages, one below it, at it and one above."""

from random import Random

import pytest

from kukuri_sidecar.proto.direct import limits
from kukuri_sidecar.proto.direct.inboxes import PeerInboxes
from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus
from kukuri_sidecar.wire.ids import EndpointId

pytestmark = pytest.mark.parametrize("beyond", [-1, 0, 1])


def peer(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32))


def message(number: int, size: int = 1) -> DirectMessage:
    return DirectMessage(number, str(number), "", bytes(size))


@pytest.mark.parametrize(("limit", "peers"), [(limits.MAX_QUEUED_PER_PEER, 1), (limits.MAX_QUEUED, 50)])
def test_queued_messages(rng: Random, limit: int, peers: int, beyond: int) -> None:
    inboxes = PeerInboxes(rng)
    taken = [inboxes.push(inboxes.open(peer(n % peers)), message(n), None) for n in range(limit + beyond)]
    assert sum(taken) == inboxes.queued == min(limit, limit + beyond)


def test_queued_bytes(rng: Random, beyond: int) -> None:
    inboxes = PeerInboxes(rng)
    assert inboxes.push(inboxes.open(peer(0)), message(0, limits.MAX_QUEUED_BYTES - 9), None)
    assert inboxes.push(inboxes.open(peer(1)), message(0, 9 + beyond), None) == (beyond <= 0)


def test_remembered_ids(rng: Random, beyond: int) -> None:
    inboxes = PeerInboxes(rng)
    inbox = inboxes.open(peer(0))
    for number in range(limits.MAX_IDS + beyond):
        inboxes.push(inbox, message(number), None)
        inboxes.pop(inbox, DirectStatus.DELIVERED)
    assert inbox.objection(message(0)) == (DirectStatus.DUPLICATE if beyond <= 0 else None)
    assert inboxes.open(peer(1)).objection(message(1)) is None, "ids belong to their sender"


def test_an_evicted_inbox_returns_with_another_epoch(rng: Random, beyond: int) -> None:
    inboxes = PeerInboxes(rng)
    epoch = inboxes.open(peer(0)).epoch
    for number in range(limits.MAX_IDLE_INBOXES + beyond):
        inboxes.open(peer(number))
        inboxes.close(peer(number))
    assert (inboxes.open(peer(0)).epoch == epoch) == (beyond <= 0)
