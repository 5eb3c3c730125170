"""Code that readers copy from the guides and example hosts joins topics in mode ``signed``."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
GUIDES_AND_EXAMPLES = (
    "*.md",
    "docs/**/*.md",
    "rpc-schema/README.md",
    "packages/*/*.md",
    "packages/node/*.[cm]js",
    *(f"packages/node/{folder}/*.mjs" for folder in ("inspector", "page", "stores", "tables", "vite")),
    "packages/python/kukuri_client/*.py",
    "host-example/*.md",
    "host-example/*/*.md",
    "host-example/node/*.mjs",
    "host-example/python/*.py",
    "host-example/*/dev/*.*",
    "host-example/*/guest-js/*.mjs",
    "host-example/*/src/**/*.ts",
    "host-example/*/src/**/*.rs",
)
JOIN_ARGUMENTS = re.compile(
    r'"topic\.join",(?! \{ \.\.\.(?:attempt|params, follow)|\s*")([^)}]*)'
)  # Rooms build theirs.


def test_only_the_example_that_talks_to_rust_joins_unsigned() -> None:
    unsigned = []
    for pattern in GUIDES_AND_EXAMPLES:
        paths = sorted(ROOT.glob(pattern))
        assert paths, pattern
        for path in paths:
            joins = JOIN_ARGUMENTS.findall(path.read_text("utf-8"))
            unsigned += [path for join in joins if not re.search(r'mode"?[:=] ?"signed"', join)]
    assert unsigned == [ROOT / "host-example/node/kukuri.mjs"]
