"""The judge of loss: at a life's end, all that was accepted is on a member's device or a keeper.

Its excuses are those of "What can still be lost" in docs/reference/topics.md. A life stays below every limit
and expiry. Do not add an excuse here: mend the loss, or change that promise first.
"""

import shutil
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import mkdtemp

from sim.town.loss_census import Copy, Item, Moment, missing


@dataclass
class Excuse:
    name: str
    moment: int  # the last one before the event
    device: object
    covers: Callable
    if_last: bool  # It excuses the last copy, which the event has erased.
    if_other: bool  # It excuses one of several copies, as the other holders go on counting on it.


class Judge:
    """Is told of all that happens. Before each line of ``told`` it copies every profile: a *moment*."""

    def __init__(self, folder, counts):
        self.told, self.items, self.counts = [], [], counts
        self._folder, self._moments, self._excuses, self._resting = folder, [], [], {}
        self._lost_devices = []  # each with the moment before its loss
        self._stays_until = {}  # the last moment at which each person has had a device

    def note(self, town, text, devices, rooms):
        copies = tuple(self._copy(one) for one in devices if one._profile)
        for device in devices:
            seats = (seat for room, seat in device.seats.items() if device.id not in room.removed)
            self._stays_until |= {one.person: len(self._moments) for one in seats if one.is_active}
        self._moments.append(Moment(town.unix_s, copies, {one: set(one.removed) for one in rooms}))
        self.told.append(f"{town.now:6.1f} s: {text}")

    def accepted(self, kind, room, name, text, author, **more):
        item = Item(kind, room, name, text, author, len(self._moments), **more)
        if author.id not in room.removed:  # It may write on until it hears of its removal.
            self.items.append(item)
            self.counts[f"{kind}s judged"] += 1
        return item

    # --- the excuses, each for the event that was noted last ------------------------------------------------

    def ended(self, room, name):
        """A message is retracted, or a value deleted or overwritten."""
        gone = [one for one in self.items if (one.room, one.name) == (room, name)]
        self.items = [one for one in self.items if one not in gone and one.part_of not in gone]

    def discarded(self, device, covers):
        self._excuse("discard", device, covers, if_other=False)

    def lost(self, device, covers):
        """The device is lost to these items, or a call has erased them there without telling anybody."""
        self._excuse("a lost copy", device, covers)

    def lost_device(self, device):
        self.lost(device, lambda item: item.room in device.seats or item.kind == "key")
        (copy,) = (one for one in self._moments[-1].copies if one.device is device)
        if not device.is_keeper:
            self._lost_devices.append((len(self._moments) - 1, copy))

    def left_unheard(self, device, room):
        self._excuse("an unheard leave", device, lambda item: item.room is room, if_last=False)

    def removed_author(self, device, room):
        self._excuse("a removed author", None, lambda item: item.room is room and item.author is device)

    def _excuse(self, name, device, covers, if_last=True, if_other=True):
        self._excuses.append(Excuse(name, len(self._moments) - 1, device, covers, if_last, if_other))

    # --- the verdict, after the town has ended --------------------------------------------------------------

    def losses(self):
        """Return a sentence for each loss. What is a person's is judged at the last moment of her stay."""
        due, end = defaultdict(list), len(self._moments) - 1
        for item in self.items:
            is_rooms = item.person is None or (item.kind == "key" and item.person == item.room.owner)
            moment = end if is_rooms else self._stays_until.get(item.person, 0)
            if moment >= item.moment:
                due[item.room, moment].append(item)
        gone = {
            (room, at): self._missing(self._moments[at], room, items) for (room, at), items in due.items()
        }
        found, all_gone = [], [one for items in gone.values() for one in items]
        for (room, moment), items in gone.items():
            # A file or an edit is of no use without its message, which is judged itself.
            lost = [one for one in items if one.part_of not in all_gone]
            for excuse in (one for one in self._excuses if one.moment < moment):
                excused = self._excused(excuse, room, lost)
                self.counts[f"excused by {excuse.name}"] += len(excused)
                lost = [one for one in lost if one not in excused]
            if lost:
                what, cause = ", ".join(map(str, lost)), self._cause(lost[0], moment)
                found.append(f"{room.name} loses {what}, the first by '{cause}'")
        return found

    def _missing(self, moment, room, items):
        """Only a member shows what a keeper holds. A lost one can, for what is younger than its loss."""
        lacking, ids = missing(moment, room, items), {one.id for one in moment.copies}
        has_keeper = any(one.device.is_keeper for one in moment.copies)
        for at, reader in self._lost_devices if has_keeper else ():
            later = [one for one in lacking if one.moment > at and reader.id not in ids]
            left = missing(replace(moment, copies=(*moment.copies, reader)), room, later)
            lacking = [one for one in lacking if one not in later or one in left]
        return lacking

    def _excused(self, excuse, room, lost):
        items = [one for one in lost if one.moment <= excuse.moment and excuse.covers(one)]
        if excuse.device and not excuse.device._profile:
            return items  # Nothing of it can be copied.
        before, after = self._moments[excuse.moment : excuse.moment + 2]
        gone = [one for one in self._missing(before, room, items) if one.author._profile]
        items = [one for one in items if one not in gone]
        if not excuse.device:
            return items
        last = self._missing(after, room, items)
        others = [one for one in items if one not in last] if excuse.if_other else []
        # Nobody can ask a keeper what it holds, or a member for the private messages of others.
        visible = [one for one in others if not (one.person or excuse.device.is_keeper)]
        never_held = missing(before, room, visible, only=excuse.device)
        return [one for one in others if one not in never_held] + (last if excuse.if_last else [])

    def _cause(self, item, until):
        def lacks(moment):
            return bool(self._missing(moment, item.room, [item]))

        return self.told[bisect_left(self._moments, True, item.moment, until, key=lacks) - 1].strip()

    def _copy(self, device):
        """This does not yield, so it has what a kill at this instant would leave."""
        if device.sidecar or self._resting.get(device, (None,))[0] != device.runs:
            profile = shutil.copytree(device._profile, Path(mkdtemp(dir=self._folder)) / "profile")
            copy = Copy(device, device.id, profile, device.secret)
            if device.sidecar:
                return copy
            self._resting[device] = device.runs, copy
        return self._resting[device][1]
