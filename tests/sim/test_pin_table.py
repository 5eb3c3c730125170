"""What becomes of each kind of pin, for each cause, with and without each reason for doubt."""

from functools import cache

import pytest

from kits import pin_stories as stories
from kits.named_rows import table
from kits.pin_stage import POLICIES, Stage
from sim.town.town import in_town

# "by us", "by author" and "by admin" say who has retracted the message. "named" and "newest" still have one.
# The second line is the device's `free_files`.
SURE = """
|                          | added                       | fetched                     | mirrored      | kept   | spare  |
|                          | unset  false  true  expired | unset  false  true  expired | unset expired | any    | any    |
| sure / by us             | trash  served gone   gone   | trash  served gone   gone   | gone   gone   | gone   | gone   |
| sure / by author         | trash  served trash  trash  | trash  served gone   gone   | gone   gone   | gone   | gone   |
| sure / by admin          | trash  served trash  trash  | trash  served gone   gone   | trash  trash  | trash  | trash  |
| sure / replaced          | served served served served | served served served served | trash  trash  | trash  | trash  |
| sure / expired           | served served served trash  | served served served trash  | served trash  | served | trash  |
| sure / named             | served served served served | served served served served | served served | served | served |
| sure / newest            | served served served served | served served served served | served served | served | served |
| out of space / by us     | gone   served gone   gone   | gone   served gone   gone   | gone   gone   | gone   | gone   |
| out of space / by author | gone   served gone   gone   | gone   served gone   gone   | gone   gone   | gone   | gone   |
| out of space / by admin  | gone   served gone   gone   | gone   served gone   gone   | gone   gone   | gone   | trash  |
| out of space / replaced  | served served gone   gone   | served served gone   gone   | gone   gone   | gone   | trash  |
| out of space / expired   | served served served gone   | served served served gone   | gone   gone   | gone   | trash  |
| out of space / named     | served served served served | served served served served | gone   gone   | gone   | served |
| out of space / newest    | served served served served | served served served served | served served | served | served |
| left / newest            | served served served served | served served served served | gone   gone   | gone   | gone   |
"""  # noqa: E501

# How a doubt changes the rows "sure" while it lasts. When it has ended, those rows apply again.
#   stays: the file is served.   trash: it goes no further than the trash.   -: no doubt for that kind.
IN_DOUBT = """
|                           | added | fetched | mirrored | kept  | spare |
| under 3 s                 | stays | stays   | trash    | trash | stays |
| paused                    | stays | stays   | trash    | trash | stays |
| disk fails                | stays | stays   | trash    | trash | stays |
| state full                | stays | stays   | trash    | trash | stays |
| state was full            | stays | stays   | trash    | trash | stays |
| locked row                | stays | stays   | trash    | -     | stays |
| catching up               | stays | stays   | trash    | trash | stays |
| cut short                 | stays | stays   | trash    | trash | stays |
| state not open            | stays | stays   | trash    | trash | stays |
| revertible                | stays | stays   | trash    | -     | stays |
| we forwarded              | stays | stays   | trash    | -     | stays |
| another forwarded         | -     | -       | -        | -     | -     |
| another forwarded, public | stays | stays   | trash    | -     | -     |
| added again               | stays | -       | -        | -     | -     |
| hidden message            | stays | stays   | trash    | stays | stays |
| private message           | stays | stays   | trash    | stays | stays |
| being fetched             | stays | stays   | trash    | -     | stays |
"""

# These doubts end with a retraction, which is then that of the last reference.
ENDS_WITH = {"hidden message": "by admin", "private message": "by author"}


@cache
def cells(text):
    """Return the rows of a table by their names, each with its cells by the first line's words."""
    (_, *kinds), *rows = (
        [one.strip() for one in line.split("|")[1:-1]] for line in text.strip().splitlines()
    )
    return {name: dict(zip(kinds, row, strict=True)) for name, *row in rows}


def when_sure(row, cause, kind, policy):
    rows = cells(SURE)
    by_policy = dict(zip(rows[""][kind].split(), rows[f"{row} / {cause}"][kind].split(), strict=True))
    return by_policy.get("any") or by_policy[policy]


def expected(row, cause, kind, policy):
    """Return the outcomes that are right."""
    doubts, doubt = cells(IN_DOUBT), row.removeprefix("after: ")
    if doubt not in doubts:
        return [when_sure(row, cause, kind, policy)]
    effect, outcome = doubts[doubt][kind], when_sure("sure", cause, kind, policy)
    if effect == "-":
        return [outcome]
    if row != doubt:
        return [when_sure("sure", ENDS_WITH.get(doubt, cause), kind, policy)]
    if effect == "stays" or outcome == "served":
        return ["served"]
    # A mirror that is in doubt may not have noticed an expiry yet.
    return ["trash", "served"] if cause == "expired" else ["trash"]


def check(stage):
    wrong = [
        f"{row} / {cause}: {kind} with {policy} is {seen}, not {' or '.join(wanted)}"
        for (row, cause, kind, policy), seen in stage.seen.items()
        if seen not in (wanted := expected(row, cause, kind, policy))
    ]
    assert stage.seen
    if wrong:
        pytest.fail("\n".join(wrong))


@table(
    ("room", "causes"),
    {"group": ("group", ("by us", "by author", "by admin", "replaced")), "expiry": ("private", ("expired",))},
)
@in_town
async def test_each_cause_without_a_doubt(town, room, causes):
    stage = await Stage(town, room).gather(hosts=POLICIES, mirrors=("unset", "expired"), spare="unset")
    await stage.deal((*causes, "named", "newest"))
    for story in (stories.sure, stories.out_of_space, stories.left):
        await story(stage)
    check(stage)


OF_THE_ROOM = (stories.paused, stories.disk_fails, stories.state_full, stories.catching_up)
OF_THE_FILE = (stories.added_again, stories.being_fetched, stories.forwarded)
OF_GROUPS = (stories.private_message, stories.locked_row, stories.hidden_message, stories.revertible)
# For each kind, the first cause deletes if any does, and the second puts into the trash if any does.
FIRST, FURTHER = ("by us", "by admin"), ("by author", "replaced")


def long(*row):
    return pytest.param(*row, marks=pytest.mark.long)


def rounds(story, causes):
    """Return the causes for each telling of a story."""
    if story is stories.disk_fails and "replaced" in causes:
        return [(one,) for one in causes]  # The store that brings a cause has to work.
    if story is stories.catching_up and "expired" in causes:
        return [(*causes, "by author")]  # Being cut short matters only after a retraction.
    return [causes]


@table(
    ("room", "causes", "doubts"),
    {
        "of the room": ("group", FIRST, (stories.too_early, *OF_THE_ROOM)),
        "of the file": ("group", FIRST, (*OF_THE_FILE, *OF_GROUPS)),
        "private topic": ("private", ("by author",), (stories.forwarded_by_another, stories.store_not_open)),
        "public topic": ("public", FURTHER, (stories.forwarded_by_another, stories.sure)),
        "of the room, further causes": long("group", FURTHER, (stories.too_early, *OF_THE_ROOM)),
        "of the file, further causes": long("group", FURTHER, (*OF_THE_FILE, *OF_GROUPS)),
        "expiry": long("private", ("expired",), (*OF_THE_FILE, *OF_THE_ROOM, stories.store_not_open)),
    },
)
@in_town
async def test_each_doubt_until_it_ends(town, room, causes, doubts):
    """One story follows the other with new files, as gathering the devices costs more than a story."""
    hosts = ("expired",) if causes == FIRST else ("unset", "expired")
    stage = await Stage(town, room).gather(hosts, mirrors=("expired",), spare="false")
    for story in doubts:
        for some in rounds(story, causes):
            await stage.deal(some)
            await story(stage)
    check(stage)
