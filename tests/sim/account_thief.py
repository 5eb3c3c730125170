"""A thief who has the disk of a locked device, and runs changed code. It does nothing as an admin."""

from contextlib import suppress
from copy import deepcopy
from dataclasses import replace

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.proto.group import asking
from kukuri_sidecar.proto.group.account.home import paper_id
from kukuri_sidecar.proto.group.keyring import Keyring
from kukuri_sidecar.wire import account as wire
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.hashes import content_hash
from sim.account_devices import Device, meet


class Thief(Device):
    def __init__(self, victim):
        super().__init__(victim.life, "thief", victim.disk)
        self.loot, self.twin = deepcopy(victim.disk), Device(victim.life, "twin")

    def forget_removal(self):
        self.disk = deepcopy(replace(self.loot, state=self.disk.state))
        self.start()

    def lie(self):
        """Erase or rewrite its entries, and plant false reports, keys, links and releases."""
        life, rng, home = self.life, self.life.rng, self.account.home
        if not home.can_write:
            return
        entries = {name: rng.choice([None, b"?"]) for name, _ in self.entries(home.own.person.key)}
        for room in life.rooms:
            person = rng.choice([life.rooms[room], rng.randbytes(32)])
            entries[wire.encode_name("room", room)] = wire.encode_report(
                wire.Report(rng.choice(["in", "left", "waiting"]), person)
            )
            seed = self.open[room].keys.person if room in self.open else b""
            plain, bound_to = (
                rng.randbytes(32) + (seed or rng.randbytes(32)),
                wire.binding(life.home, "key", room),
            )
            key = wire.seal(person, plain, paper_id(home.log), bound_to, rng.getrandbits)
            entries[wire.encode_name("copy", room, content_hash(room + key))] = key
            for one in life.devices:
                bound_to = wire.binding(life.home, "link", room)
                entries[wire.encode_name("link", room, one.id)] = wire.seal(
                    person, rng.randbytes(96), one.id, bound_to, rng.getrandbits
                )
                entries[wire.encode_name("former", one.id)] = rng.randbytes(64)
        entries[wire.encode_name("release", self.id, self.id)] = rng.randbytes(64)
        self.write(entries)

    def admit_twins(self):
        """Try each ticket, link and key of the disk for another id, without asking whether it is used."""
        for room, group in self.open.items():
            keys, group.admit_to_home = group.keys, None
            seed = keys.person or keys.ticket
            self.twin.join(
                GroupKeys(keys.secret, is_keeper=False, ticket=seed, bound=b"" if seed else keys.bound)
            )
            for request in asking.by_ticket(group.roster, self.twin.key, self.twin.open[room].keys):
                for via in group.log.by_key.get(request.key, ()) if request.is_authentic(room) else ():
                    with suppress(SidecarError, DecodeError):
                        group.admit(via, request)
                        self.life.done["twins"] += 1
        meet(self, self.twin)

    def reuse_links(self):
        """Ask with any link that was ever sealed for this device."""
        for (_, name), (_, value, _) in list(self.disk.state.items()):
            kind, room, _ = wire.decode_name(name)
            plain = wire.unseal(value or b"", self.key, wire.binding(self.life.home, kind, room))
            if kind == "link" and plain[32:] and not (room in self.open and self.open[room].own):
                if room in self.open:
                    self.erase(room)
                self.join(GroupKeys(room + plain[:32], is_keeper=False, bound=value[:32] + plain[32:]))

    def can_read(self, group):
        """Whether its keys open what a member writes now, even if it gets hold of the whole log."""
        epoch, keyring = group.epoch(), Keyring(group.log, self.key)
        keyring.former = [*self.former, self.twin.key]
        keyring.update()
        return epoch in keyring.secrets
