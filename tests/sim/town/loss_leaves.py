"""The leaves, moves and removals of the lives of loss, and the judge of their refusals.

A refusal must end once its cause is gone. The judge does not read the reasons: it brings everybody online,
then takes every remedy that the manual has, and tries again after each.
"""

from asyncio import gather, sleep

from kukuri_sidecar.errors import LastCopy, SidecarError
from sim.town.loss_calls import makes

CURED = 0.4  # This share of the refusals is judged. The others stay in the life as they are.
ONLINE_S = (10, 30, 80)
HEARD_S = 1


class Leaves:
    """A part of ``LossLife``. ``endless`` has the refusals that have outlasted their cause."""

    @makes("topic.leave", "group.remove")
    async def leaves(self, seat=None, is_judged=True, **options):
        if not (seat := seat or self.seat(lambda *seat: seat != self.refused or self.rng.random() < 0.3)):
            return
        device, room = seat
        method, params = "topic.leave", {"topic_id": room.id, **options}
        if not room.key_hex and self.rng.random() < 0.1:
            method, params = "group.remove", params | {"endpoint_id": device.id, "device_only": True}

        async def leave():
            read = {one: len(one.events) for one in self.running() if one._profile and one is not device}
            self.note(device, f"leaves{' with discard' * bool(options)} by {method}", room)
            self.refused = seat
            await self._ask(device, method, **params)
            self.refused = None
            await sleep(HEARD_S)
            if options:
                self.judge.discarded(device, lambda item: item.room is room)
            if not any(_has_seen_go(one.events[start:], device, room) for one, start in read.items()):
                self.judge.told[-1] += " [unheard]"
                self.judge.left_unheard(device, room)

        members = {one.id for one in self.users()}
        kind = "leaves beside a member" if members & device.neighbors(room.id) else "leaves without a member"
        await self._insist(kind, leave, is_judged and (lambda: self._remedies_of_leave(device, room)))

    async def leave_together(self):
        if (one := self.seat()) and (other := self.seat(lambda *seat: seat != one and seat[1] is one[1])):
            await gather(*(self.leaves(seat, is_judged=False) for seat in (one, other)))

    @makes("account.fetch", "account.finish_move")
    async def moves(self):
        users = [one for one in self.users() if one.has_account]
        if not (pair := self.pick([(a, b) for a in users for b in users if a != b and a.secret == b.secret])):
            return
        old, new = pair
        self.note(old, f"moves to {new.name}")
        await self.call(new, "account.fetch", endpoint_id=old.id)
        without = [one.id for one in old.seats if one.key_hex]
        if await self.call(old, "account.finish_move", endpoint_id=new.id, without=without):
            old.has_account = False
            self.counts["moves"] += 1

    @makes("account.leave")
    async def leaves_account(self):
        if not (device := self.pick([one for one in self.users() if one.has_account])):
            return

        async def leave():
            self.note(device, "leaves its account")
            await self._ask(device, "account.leave")
            device.has_account = False

        async def remedies():
            await self.adds_by_account(device)
            return True

        await self._insist("leaves of an account", leave, remedies)

    async def removes_keeper(self):
        def keepers(room):
            return [one for one in self.devices if one.is_keeper and self._is_in(one, room)]

        if not (seat := self.seat(lambda device, room: device.seats[room].is_admin and keepers(room))):
            return
        device, room = seat
        keeper = self.pick(keepers(room))

        async def remove():
            is_absent = keeper.id not in device.neighbors(room.id)
            self.note(
                device, f"removes the {'absent' if is_absent else 'connected'} {keeper.name} from", room
            )
            await self._ask(device, "group.remove", topic_id=room.id, endpoint_id=keeper.id)
            room.removed.add(keeper.id)
            if is_absent:
                self.judge.lost(keeper, lambda item: item.room is room)

        async def remedies():
            await self.fetches(seat, self.items(room, "file"))
            return True

        await self._insist("removals of a keeper", remove, remedies)

    @makes("account.remove")
    async def removes(self):
        """Remove somebody else, or another device of the account. Either may have been lost."""
        if not (seat := self.seat(lambda device, room: device.seats[room].is_admin or device.has_account)):
            return
        device, room = seat
        everybody = [one for one in self.town.laptops if not one.is_keeper]
        if not (other := self.pick([one for one in everybody if one.id != device.id and room in one.seats])):
            return
        if device.has_account and other.secret == device.secret:
            self.note(device, f"removes {other.name} from its account")
            await self.call(device, "account.unlock", recovery=device.secret)
            if await self.call(device, "account.remove", endpoint_id=other.id):
                for each in (one for one in other.seats if not one.key_hex):
                    self._has_removed([one for one in everybody if one.id == other.id], each)
        elif (person := other.seats[room].person) not in (None, device.seats[room].person):
            self.note(device, f"removes the person of {other.name} from", room)
            if await self.call(device, "group.remove", topic_id=room.id, endpoint_id=other.id):
                self._has_removed([one for one in everybody if person in one.persons], room)

    def _has_removed(self, devices, room):
        for device in devices:
            self.judge.removed_author(device, room)
            if room in device.seats:
                room.removed.add(device.id)
                self.judge.lost(device, lambda item: item.room is room)

    def _is_in(self, device, room):
        return room in device.seats and device.seats[room].is_active and device.id not in room.removed

    # --- refusals -------------------------------------------------------------------------------------------

    async def _ask(self, device, method, **params):
        self.counts[method] += 1
        await device.call(method, **params)

    async def _insist(self, kind, call, remedies):
        """``remedies`` returns false if the user cannot end the cause."""
        self.counts[kind] += 1
        if not (refusal := await self._refusal(call)):
            return
        self.counts[f"{kind} refused"] += 1
        self.counts.update(f"{kind} refused as {reason}" for reason in refusal.details["reasons"])
        if not remedies or self.rng.random() >= CURED:
            return
        for device in [one for one in self.devices if one.is_away]:
            await self.comes(device)
        for number, pause_s in enumerate(ONLINE_S):
            await sleep(pause_s)
            await self.look()
            if not (refusal := await self._refusal(call)):
                self.counts["refusals ended by " + ("a remedy" if number else "being online")] += 1
                return
            if number == 0 and not await remedies():
                self.counts["refusals whose cause stays"] += 1
                return
        self.endless.append(f"a refusal does not end at '{self.judge.told[-1].strip()}': {refusal}")

    async def _refusal(self, call):
        try:
            await call()
        except LastCopy as error:
            self.judge.told[-1] += f" [refused: {', '.join(error.details['reasons'])}]"
            return error
        except SidecarError as error:
            self.judge.told[-1] += f" [{error.kind}]"
        return None

    async def _remedies_of_leave(self, device, room):
        if not self._is_in(device, room):
            return False  # The manual says that it needs `discard`.
        seat = device.seats[room]
        staying = [one for one in self.users() if one is not device and self._is_in(one, room)]
        # A device that is restored from before its leave still takes itself for a member.
        staying = [one for one in staying if room.key_hex or one.id in seat.devices]
        if seat.is_last_admin and not (seat.has_key and seat.person == room.owner):
            return False  # Only the owner's key makes another admin.
        persons = {one.seats[room].person for one in (device, *staying)}
        if any(one.person not in (None, *persons) for one in self.items(room, "file")):
            return False  # Only its receiver can confirm a private file.
        if seat.has_key:
            await self.exports((device, room))
        if not staying:
            if not (room.key_hex or seat.is_admin):
                return False
            await self.invites((device, room), await self.buy())
        return True


def _has_seen_go(events, device, room):
    downs = (one for one in events if type(one).__name__ == "NeighborDownEvent")
    return any((one.topic_id, one.endpoint_id) == (room.id, device.id) for one in downs)
