"""`make worst-line`: how long a first meeting takes on the slowest line that the guide on networks names.

Three friends meet by invitation, and one of them has that line. Odd seeds use a group, and even ones a room.
"""

import argparse
import multiprocessing
from contextlib import suppress
from functools import partial
from statistics import median

from sim.town.bad_lines import MOST_LOSS, MOST_ROUND_TRIP_S, ROUND_TRIPS, Broken, Friends
from sim.town.internet import Line
from sim.town.stories import SOON_S
from sim.town.town import run

WORST = Line(up_kbit=64, down_kbit=64, buffer_s=4, round_trip_s=MOST_ROUND_TRIP_S, loss=MOST_LOSS)
GOAL_S = SOON_S + ROUND_TRIPS * MOST_ROUND_TRIP_S


def meeting_s(lonely_rooms, seed):
    async def story(town):
        slow = town.rng.randrange(3)
        for number in range(3):
            town.laptop(**({"line": WORST} if number == slow else {}))
        friends = Friends(town)
        with suppress(Broken):  # A late meeting has its time too.
            await friends.gather(is_group=bool(seed % 2), lonely_rooms=lonely_rooms)
        return friends.meetings_s[0]

    return run(story, seed)


def main():
    parser = argparse.ArgumentParser("worst-line", description=__doc__)
    parser.add_argument("--seeds", type=int, default=50, metavar="N", help="stories for each row")
    seeds = range(parser.parse_args().seeds)
    with multiprocessing.get_context("fork").Pool() as pool:
        for lonely_rooms in (0, 10):
            took_s = pool.map(partial(meeting_s, lonely_rooms), seeds)
            in_time = sum(one <= GOAL_S for one in took_s)
            print(
                f"each searches {lonely_rooms} other rooms: median {median(took_s):.1f} s, "
                f"at most {max(took_s):.1f} s; {in_time} of {len(seeds)} within {GOAL_S:.0f} s",
                flush=True,
            )


if __name__ == "__main__":
    main()
