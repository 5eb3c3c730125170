"""One summary for the runs of pytest that make up a command such as `make test`: `summary.py FOLDER`."""

import json
import sys
from collections import Counter
from pathlib import Path

FILE = "outcomes.jsonl"


def save(folder: Path, stats: dict[str, list]) -> None:
    """Add the reports of a run, as pytest's terminal reporter has sorted them."""
    found = {}
    for report in stats.get("passed", ()):
        found[report.nodeid] = dict(report.user_properties).get("outcomes", [("passed", "")])
    for report in stats.get("skipped", ()):
        found[report.nodeid] = [("skipped", report.longrepr[2].removeprefix("Skipped: "))]
    for report in (*stats.get("failed", ()), *stats.get("error", ())):
        found[report.nodeid] = [("failed", report.nodeid)]
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / FILE).open("a") as file:
        print(json.dumps(found), file=file)


def render(folder: Path) -> str:
    found = {}
    for line in (folder / FILE).read_text().splitlines():
        found |= json.loads(line)
    counts = Counter((outcome, why) for outcomes in found.values() for outcome, why in outcomes)
    totals = Counter(outcome for outcome, _ in counts.elements())
    lines = [f"{n:5} {outcome}: {why}" for (outcome, why), n in counts.most_common() if outcome != "passed"]
    return "\n".join([*lines, ", ".join(f"{totals[one]} {one}" for one in ("passed", "failed", "skipped"))])


if __name__ == "__main__":
    print(f"\n{render(Path(sys.argv[1]))}")
