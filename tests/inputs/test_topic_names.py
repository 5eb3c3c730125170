"""Topic names as people type them: tidying, the note of `topic.join`, and the derivation `folded`."""

import json
import re
import subprocess
import sys
from pathlib import Path

import kukuri_client
import pytest
from blake3 import blake3

from e2e.hosts import are_neighbors, refused, topic_info
from kukuri_sidecar.wire.folded_names import fold_name
from kukuri_sidecar.wire.topic_names import name_note, tidy_name
from peers.sidecar import DEADLINE_S, ROOT, node

TRIMMED = "removed spaces or invisible characters around the name"
COMPOSED = "converted the name to Unicode's standard form (NFC)"
ENGLAND = "\U0001f3f4\U000e0067\U000e0062\U000e0065\U000e006e\U000e0067\U000e007f"
RUN = "\u671d\u30e9\u30f3{}\u6771\u4eac".format

# Columns: the typed name, the tidy name, the changes, and a part of the note.
NAMES: list[tuple[str, str, list[str], str | None]] = [
    ("Book Club", "Book Club", [], None),
    (RUN("\uff5e"), RUN("\uff5e"), [], None),
    ("\U0001fa77", "\U0001fa77", [], None),
    ("run ", "run", [TRIMMED], "ends with a space"),
    ("run\u3000", "run", [TRIMMED], "ends with a space"),
    ("run\r\n", "run", [TRIMMED], "(U+000D, U+000A)"),
    (" r", "r", [TRIMMED], "begins with a space"),
    (" ", "", [TRIMMED], "ends with a space"),
    ("\ufeffrun\u200b", "run", [TRIMMED], "invisible characters (U+FEFF, U+200B)"),
    ("cafe\u0301", "caf\xe9", [COMPOSED], "NFC"),
    ("\u1112\u1161\u11ab", "\ud55c", [COMPOSED], "NFC"),
    ("\u30ab\u3099 ", "\u30ac", [TRIMMED, COMPOSED], "ends with a space and is not"),
    ("a\u200bb", "a\u200bb", [], "(U+200B)"),
    ("a\xa0b\nc", "a\xa0b\nc", [], "(U+00A0, U+000A)"),
    ("\u2764\ufe0f", "\u2764\ufe0f", [], "(U+FE0F)"),
    (ENGLAND, ENGLAND, [], "U+E007F"),
]
# The packages must also agree with the sidecar on every character up to the last space, U+3000.
TYPED = [row[0] for row in NAMES] + [f"{chr(code)}#{chr(code)}" for code in range(0x3001)]


def documented_folds() -> list[tuple[list[str], str]]:
    """Read the table in docs/reference/input.md. Each row has a name's spellings, and the folded name."""
    table = (ROOT / "docs/reference/input.md").read_text("utf-8").partition("| Spellings that meet |")[2]
    table = re.sub(r"<U\+(\w+)>", lambda found: chr(int(found[1], 16)), table.partition("\n\n")[0])
    rows = [re.findall("`(.+?)`", line) for line in table.split("\n")[2:]]
    assert len(rows) > 20
    return [(row, row[-1]) for row in rows]


@pytest.mark.parametrize(("typed", "tidy", "changes", "note"), NAMES)
def test_tidy_name_and_note(typed: str, tidy: str, changes: list[str], note: str | None) -> None:
    assert tidy_name(typed) == (tidy, changes)
    assert name_note(typed) is None if note is None else note in str(name_note(typed))


def test_the_python_package_tidies_alike() -> None:
    assert list(map(kukuri_client.tidy_name, TYPED)) == list(map(tidy_name, TYPED))


@pytest.mark.parametrize(
    "module",
    [
        "packages/node/client.mjs",
        pytest.param("host-example/tauri-plugin-kukuri/guest-js/names.mjs", marks=pytest.mark.needs("links")),
    ],
)
def test_the_javascript_packages_tidy_alike(module: str) -> None:
    script = f"""import {{ tidyName }} from "{(ROOT / module).as_uri()}";
        import {{ json }} from "node:stream/consumers";
        console.log(JSON.stringify((await json(process.stdin)).map(tidyName)));"""
    output = subprocess.check_output(
        ["node", "--input-type=module", "-e", script], input=json.dumps(TYPED).encode(), timeout=DEADLINE_S
    )
    assert [(row["name"], row["changes"]) for row in json.loads(output)] == list(map(tidy_name, TYPED))


def test_spellings_meet_within_a_row_of_the_manual_only() -> None:
    rows = documented_folds()
    for spellings, folded in rows:
        assert set(map(fold_name, spellings)) == {folded}
    assert len({folded for _, folded in rows}) == len(rows)


@pytest.mark.long
def test_the_folding_of_every_code_point_is_pinned() -> None:
    """A different digest means that existing topics would get new ids."""
    text = "".join(map(chr, [*range(0xD800), *range(0xE000, sys.maxunicode + 1)]))
    assert blake3(fold_name(text).encode()).hexdigest(16) == "10d9a1e4623e5bd3ef6b6f60f8e86cbd"


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
class TestRpc:
    async def test_ids_and_notes(self) -> None:
        cases = [(row[0], {}, row[0], name_note(row[0])) for row in NAMES]
        for spellings, folded in documented_folds():
            cases += [(typed, {"derive": "folded"}, folded, None) for typed in spellings]
        async with node() as host:
            for typed, options, hashed, note in cases:
                joined = await host.call("topic.join", topic=typed, **options)
                assert (joined["topic_id"], joined["note"]) == (blake3(hashed.encode()).hexdigest(), note)
                await host.call("topic.leave", topic_id=joined["topic_id"])
            details = await refused(host, "invalid_params", "topic.join", topic=" \u200b", derive="folded")
            assert "only spaces" in details["reason"]

    @pytest.mark.long
    async def test_a_remembered_folded_topic_meets_another_spelling(self, tmp_path: Path) -> None:
        profile = str(tmp_path / "profile")
        async with node(data_dir=profile) as ours:
            joined = await ours.call("topic.join", topic=RUN("\u301c"), derive="folded", remember=True)
        async with node(data_dir=profile) as ours, node() as friend:
            await friend.call("topic.join", topic=RUN("\uff5e"), derive="folded", bootstrap=[ours.address])
            await are_neighbors(joined["topic_id"], ours, friend)
            assert (await topic_info(ours, joined["topic_id"]))["name"] == RUN("\u301c")
