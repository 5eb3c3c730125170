"""Derives an account's home from the secret, and reads from its log which devices belong to it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import commitment, epoch_of
from kukuri_sidecar.proto.group.log import Entry, Grant, Log
from kukuri_sidecar.wire.account_secret import derive
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Admit, Create, Record, encode_record, person_grant, record_id
from kukuri_sidecar.wire.keys import SecretKey

RECOVERY = b"by the secret"  # The nonce of a device that has admitted itself to an existing account.

DeviceStanding = Literal["active", "held", "left", "removed"]


def derive_home(secret: bytes, device: SecretKey, rng: Rng, wall_ms: Callable[[], int]) -> Group:
    """Return the home with its first two records, which are the same on every computer."""
    owner, paper = SecretKey(derive(secret, b"owner")), paper_key(secret)
    first = derive(secret, b"first secret")
    body = Create(bytes(owner.endpoint_id), bytes(paper.endpoint_id), commitment(first, ()))
    create = encode_record(Record((), b"", b"", body).signed(b"", owner))
    name = record_id(create)
    epoch = epoch_of(
        derive(secret, b"epoch"), [name], {name: first}, [paper.endpoint_id], derive(secret, b"box")
    )
    home = Group(GroupKeys(name + derive(secret, b"access"), is_keeper=False), device, rng, wall_ms)
    home.log.add(create)
    home.log.add(encode_record(Record((name,), name, person_grant(name), epoch).signed(name, paper)))
    return home


def paper_key(secret: bytes) -> SecretKey:
    """Return the key of the paper device."""
    return SecretKey(derive(secret, b"paper"))


def paper_id(log: Log) -> bytes:
    """Return the id of the paper device, or nothing while the log is empty."""
    return log.devices[0].key if log.devices else b""


def admission_of(log: Log, grant: Grant) -> Entry | None:
    """Return the record by which the paper device has admitted a device."""
    return next((one for one in grant.made if log.owner in one.chain), None)


def members(log: Log) -> list[Grant]:
    """Return the grants that count for the account, also ended ones. Any member can sign other admissions."""
    return [one for one in log.devices if one.kind == "device" and admission_of(log, one)]


def is_removed(log: Log, grant: Grant) -> bool:
    """Return whether the paper device has ended a grant."""
    return any(log.owner in end.chain for end in grant.all_ends)


def is_recovery(grant: Grant) -> bool:
    """Return whether a device has joined by the secret."""
    body = grant.made[0].record.body
    return isinstance(body, Admit) and body.request.nonce == RECOVERY


def predates_recovery(log: Log, grant: Grant) -> bool:
    """Return whether another device has joined by the secret since the paper device vouched for this one."""
    made = [one for one in grant.made if log.owner in one.chain]
    words = [*made, *(one for entry in made for one in log.confirmations.get(entry.id, ()))]
    recoveries = (admission_of(log, one) for one in members(log) if is_recovery(one))
    return any(one and not any(word.sees(one) for word in words) for one in recoveries)


def standings(home: Group) -> dict[bytes, DeviceStanding]:
    """Return the account's devices by the home's log alone."""
    log, found = home.log, dict[bytes, DeviceStanding]()
    for grant in members(log):
        if is_removed(log, grant) or found.get(grant.key) == "removed":
            found[grant.key] = "removed"
        elif not home.roster.is_active(grant):
            found.setdefault(grant.key, "left")
        elif found.get(grant.key) != "active":
            found[grant.key] = "held" if predates_recovery(log, grant) else "active"
    return found
