"""Removals among the cores of a group, also by an admin who is removed at the same time."""

from kits.group_kit import admitted, founded, invited, level
from kukuri_sidecar.proto.group.asking import renewed


def remove(admin, other, *, device_only=False):
    (device,) = admin.find(other.device.endpoint_id)
    admin.end([device if device_only else device.person])


def with_admins(count):
    owner = founded()
    admins = [admitted(owner) for _ in range(count)]
    for one in admins:
        owner.appoint(owner.log.grants[one.own.person.id])
    level(owner, *admins)
    return owner, *admins


def wrong(owner, eve, victim, *others, device_only=False):
    level(owner, eve, victim, *others)
    remove(owner, eve)
    remove(eve, victim, device_only=device_only)
    level(owner, eve, victim, *others)


def invite_anew(admin, other, role="member"):
    other.keys = renewed(other.roster, other.device.endpoint_id, other.keys, invited(admin, role).keys)
