"""Seeded lives of an account, checked against the five invariants of docs/wire/accounts.md."""

import argparse
import sys
import time
import traceback
from collections import Counter
from copy import deepcopy
from itertools import combinations
from random import Random

from kits.shared_crypto import share_results
from kukuri_sidecar.errors import NotAdmitted, UnknownMember, UnknownTopic
from kukuri_sidecar.proto.group.account import status
from kukuri_sidecar.proto.group.account.core import first_ledger
from kukuri_sidecar.proto.group.account.entering import TURN_MS
from kukuri_sidecar.proto.group.account.home import derive_home
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account_secret import derive, encode_secret
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import LAST_MS
from sim.account_devices import Device, Killed, meet
from sim.account_thief import Thief
from sim.group_net import START_MS, require

EVENTS = {"talk": 12, "new_room": 3, "leave": 2, "add": 1, "unlock": 1, "lock": 2, "back_up": 1, "restore": 1}
EVENTS |= {"steal": 2, "attack": 5, "remove": 2, "recover": 1}


class Life:
    """Ada has three devices and a keeper. The friend in her groups is mostly absent."""

    def __init__(self, seed, say=lambda *_: None):
        self.rng, self.say, self.now_ms, self.steps, self.done = Random(seed), say, START_MS, 0, Counter()
        self.secret, self.rooms, self.backups, self.thief = self.rng.randbytes(32), {}, {}, None
        self.friend, self.keeper, *self.devices = (
            Device(self, name) for name in ("friend", "keeper", "phone", "laptop", "tablet")
        )
        phone, laptop, tablet = self.devices
        self.home = bytes(derive_home(self.secret, phone.key, self.rng, self.wall_ms).log.group_id)
        self.lost, self.left = [], set()
        room = self.new_room(phone)
        if self.rng.random() < 0.5:  # A link from before the account leaves its seed on the disk.
            self.invite(phone, laptop, room, "device")
        phone.enter_secret("create")
        for one in (self.keeper, laptop, tablet):
            self.link(phone, one)
        meet(phone, self.keeper)
        self.lock(phone)

    def wall_ms(self):
        return self.now_ms

    def invite(self, host, guest, room, role, seed=None):
        seed = seed or host.open[room].invite(role, 1, LAST_MS)[1]
        person = self.rng.randbytes(32) if role == "member" else b""
        guest.join(
            GroupKeys(host.open[room].keys.secret, is_keeper=role == "keeper", ticket=seed, person=person)
        )
        meet(host, guest, [room])

    def found_room(self, owner):
        group = Group.create(owner.key, self.rng, self.wall_ms)
        owner.join(group.keys, group.log.entries)
        return bytes(group.log.group_id)

    def link(self, host, guest):
        is_keeper = guest is self.keeper
        seed = host.account.link("keeper" if is_keeper else "device", LAST_MS)[1]
        if not is_keeper:
            guest.save_ledger(first_ledger("link", guest.groups(), private_messages=True))
        self.invite(host, guest, self.home, "keeper" if is_keeper else "member", seed)
        host.work()

    # --- events ---

    def talk(self, device):
        other = self.rng.choice([*self.devices, self.friend, self.keeper])
        for _ in range(self.rng.randint(1, 2)):
            meet(device, other, [one for one in device.open if self.rng.random() < 0.8])
            other.work()
            device.work()

    def new_room(self, device):
        if len(self.rooms) == 3:
            return None
        (owner, guest), fuse, device.fuse = self.rng.sample([device, self.friend], 2), device.fuse, None
        self.invite(owner, guest, room := self.found_room(owner), "member")
        self.rooms[room], device.fuse = device.open[room].own.person.key, fuse
        return room

    def leave(self, device):
        room = self.rng.choice(list(self.rooms))
        if room in device.open and device.account.status().standing != "waiting":
            self.left.add(room)
            device.account.leaving(room)
            device.save_ledger(device.account.ledger)
            if device.open[room].own:
                device.open[room].leave()
                meet(device, self.rng.choice([self.friend, device]), [room])
            device.erase(room)

    def add(self, device):
        for room in device.account.status().rooms:
            if room.status == "offered" and room.note in (None, status.UNREACHED):
                device.account.add(room.topic_id)

    def unlock(self, device):
        device.enter_secret()

    def lock(self, device):
        device.account.lock()
        require(
            all(one.stored_key or not one.person_key for one in device.open.values()), 4, "a key stays lent"
        )

    def back_up(self, device):
        self.backups[device] = deepcopy(device.disk)

    def restore(self, device):
        if device in self.backups:
            device.disk = self.backups.pop(device)
            if is_new := self.rng.random() < 0.3:
                self.lost.append(device.id)
                device.disk.seeds.insert(0, self.rng.randbytes(32))
            device.start()
            self.done["restores"] += 1
            if is_new:
                device.enter_secret()

    def recover(self, device):
        """One device or all are lost, and a new one has only the secret."""
        gone = list(self.devices) if self.rng.random() < 0.3 else [device]
        self.lost += [one.id for one in gone]
        new = Device(self, f"new{self.steps}")
        self.devices = [*(one for one in self.devices if one not in gone), new]
        new.enter_secret()
        require(not new.disk.state, 2, "a recovering device writes under the first epoch")
        self.done["recoveries"] += 1

    def steal(self, device):
        if (
            not self.thief
            and len(self.devices) > 1
            and device.id in self.keeper.open[self.home].roster.active
        ):
            self.thief = Thief(device)
            self.devices.remove(device)
            self.lost.append(device.id)
            self.done["thefts"] += 1

    def attack(self, device):
        if thief := self.thief:
            self.rng.choice(
                [thief.lie, thief.admit_twins, thief.reuse_links, thief.forget_removal, thief.work]
            )()
            for other in self.rng.sample([device, self.friend, self.keeper], 2):
                meet(thief, other)

    def remove(self, device):
        if self.lost:
            device.enter_secret()
            device.account.remove(self.rng.choice(self.lost))

    # --- the course of a life ---

    def play(self):
        rng = self.rng
        for name in rng.choices(list(EVENTS), list(EVENTS.values()), k=28):
            device = rng.choice(self.devices)
            device.fuse = rng.randrange(4) if rng.random() < 0.25 else None
            self.now_ms += rng.randrange(TURN_MS)
            self.say(name, device, device.fuse)
            try:
                getattr(self, name)(device)
                device.work()
            except Killed:
                self.done["kills"] += 1
                device.start()
            except (NotAdmitted, UnknownMember, UnknownTopic):
                self.done["refusals"] += 1
            device.fuse = None
            self.check_secret(device)
        for one in self.devices:
            self.lock(one)
        self.settle()
        self.check_without_help()
        self.help()
        self.check_groups()
        if self.thief:
            self.check_thief()

    def settle(self):
        """Bring all honest devices together. False links are tried in turn for ever, so that is no work."""
        everyone, quiet = [*self.devices, self.friend, self.keeper], 0
        for _ in range(40):
            before = self._progress(everyone)
            self.now_ms += TURN_MS
            for pair in combinations(everyone, 2):
                meet(*pair)
            for one in self.devices:
                one.work()
            quiet = quiet + 1 if before == self._progress(everyone) else 0
            if quiet > (0 if all(group.is_in for one in self.devices for group in one.open.values()) else 3):
                return
        require(False, 5, "the work does not end")

    def _progress(self, devices):
        return [(*map(len, one.disk.logs.values()), dict(one.disk.state), one.disk.ledger) for one in devices]

    def help(self):
        """Do what the notes ask for: unlock, remove what is lost, release the rest, and add groups."""
        for one in self.devices:
            one.enter_secret()
        self.settle()
        for one in self.devices:
            for device, standing in one.account.status().devices.items():
                if device in self.lost and standing != "removed" and one is self.devices[0]:
                    one.account.remove(device)
                elif device not in self.lost and standing == "held":
                    one.account.release(device)
            one.work()
        for _ in range(2):
            for one in self.devices:
                self.add(one)
            self.settle()
        for one in self.devices:
            self.check_secret(one)
            self.lock(one)

    def check_secret(self, device):
        content = device.disk.content()
        secrets = [self.secret, derive(self.secret, b"paper"), derive(self.secret, b"owner")]
        secrets += [*(one.hex().encode() for one in secrets), encode_secret(self.secret).encode()]
        require(not any(one in content for one in secrets), 4, f"the secret is on the disk of {device}")

    def check_without_help(self):
        views = {one: one.account.status() for one in self.devices}
        active = [
            one
            for one in self.devices
            if all(view.devices.get(one.id) == "active" for view in views.values())
        ]
        for one, view in views.items():
            require(view.standing == "active" or view.note, 5, f"{one} is {view.standing} without a note")
            removed = [device for device, standing in view.devices.items() if standing == "removed"]
            rooms = {room.topic_id: room for room in view.rooms}
            for room, shown in rooms.items():
                require(shown.status != "waiting" or shown.note, 5, f"{one} waits without a note")
                if shown.status == "in" and any(map(self.friend.open[room].roster.active.get, removed)):
                    require(view.note or shown.note == status.UNFINISHED, 5, f"{one} hides an open removal")
                    require(
                        view.note or not one.open[room].stored_key, 3, f"{one} lets a removed device stay"
                    )
            for room in self.rooms if one in active else ():
                holders = [other for other in active if room in other.open and other.open[room].stored_key]
                if holders and not (room in self.left and room in rooms and rooms[room].status == "offered"):
                    require(room in one.open and one.open[room].is_in, 1, f"{one} lacks {rooms.get(room)}")

    def check_groups(self):
        for room, person in self.rooms.items():
            roster = self.friend.open[room].roster
            require(roster.has_person(person), 3, "the person has ended")
            for one in self.devices:
                view = one.account.status()
                require(view.standing == "active", 1, f"{one} is {view.standing}")
                require(
                    not any(grant.removals for grant in roster.log.devices_with(one.id)),
                    3,
                    f"{one} is removed",
                )
                shown = next((each for each in view.rooms if each.topic_id == room), None)
                if self._has_key(room):
                    grant = roster.active.get(one.id)
                    require(
                        grant and grant.person.key == person and shown.status == "in",
                        1,
                        f"{one} lacks {shown}",
                    )
                    require(room not in one.account.ledger.borrowed, 5, f"{one} keeps a borrowed key")
                    self.done["rooms followed"] += 1

    def _has_key(self, room):
        """Whether an honest device has ever seen the true key. The thief plants its fakes as copies."""
        keys = (key for one in self.devices for key in one.account.ledger.keys.values())
        return any(key.room == room and not key.is_copy for key in keys)

    def check_thief(self):
        thief, device = self.thief, self.devices[0]
        result = device.account.removal(thief.id)
        listed = [one.topic_id for one in device.account.status().rooms]
        for room in set(result.pending) - set(result.exposed):
            is_known = self._has_key(room) and self.friend.open[room].log.devices_with(thief.id)
            require(not is_known, 5, "a removal stays pending")
        safe = [one for one in listed if one not in (*result.exposed, *result.pending)]
        for attack in (thief.forget_removal, thief.admit_twins, thief.reuse_links):
            attack()
        for one in (thief.twin, thief):
            meet(one, self.friend)
            meet(one, device, [self.home])
        for group in (device.account.home, *(self.friend.open[room] for room in safe)):
            require(not {thief.id, thief.twin.id} & group.roster.active.keys(), 2, "the thief is in")
            require(not thief.can_read(group), 2, "the thief reads new data")
        self.settle()
        self.check_without_help()  # In a pending group, it may have shown an admission that only it had.
        self.done.update({"rooms shut": len(safe), "rooms exposed": len(result.exposed)})


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("-v", action="store_true", help="print the events")
    arguments, done, failed, started = parser.parse_args(), Counter(), [], time.process_time()
    share_results(setattr)
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        try:
            life = Life(seed, print) if arguments.v else Life(seed)
            life.play()
            done += life.done
        except Exception:
            print(f"seed {seed}: {traceback.format_exc(limit=-2)}", flush=True)
            failed.append(seed)
    counts, spent_s = (
        ", ".join(f"{count} {name}" for name, count in sorted(done.items())),
        time.process_time() - started,
    )
    print(f"{arguments.seeds} seeds in {spent_s:.0f} s of CPU time: {counts}; failed: {failed}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
