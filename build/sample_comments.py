"""Print random docstrings and comments of the package with their code, to test them on a new reader."""

import argparse
import ast
import io
import random
import re
import tokenize
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).parents[1] / "sidecar" / "kukuri_sidecar"
FOR_TOOLS = re.compile(r"# *(noqa(: [A-Z\d, ]+)?|type: \S+|fmt: \w+|pragma: no cover)")
LINES_BEFORE, LINES_AFTER = 3, 4


def docstrings(source: str) -> Iterator[range]:
    """Yield the line numbers of each docstring, those of constants and fields included."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Expr(value=ast.Constant(value=str()), end_lineno=int(last)):
                yield range(node.lineno, last + 1)


def comments(source: str) -> list[range]:
    """Return the line numbers of each comment; consecutive lines without code are one comment."""
    blocks: list[range] = []
    after_code: list[range] = []
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type != tokenize.COMMENT or FOR_TOOLS.fullmatch(token.string):
            continue
        line, column = token.start
        if token.line[:column].strip():
            after_code.append(range(line, line + 1))
        else:
            first = blocks.pop().start if blocks and blocks[-1].stop == line else line
            blocks.append(range(first, line + 1))
    return blocks + after_code


def sample(package: Path, count: int, seed: int) -> Iterator[str]:
    """Yield ``count`` excerpts, in which ``>`` marks the lines to judge."""
    sources = {path: path.read_text("utf-8") for path in sorted(package.rglob("*.py"))}
    found = [(path, span) for path, text in sources.items() for span in (*docstrings(text), *comments(text))]
    for path, span in random.Random(seed).sample(found, min(count, len(found))):
        yield f"{path.relative_to(package).as_posix()}:{span.start}\n" + "".join(
            f"{'>' if number in span else ' '} {line}\n"
            for number, line in enumerate(sources[path].split("\n"), 1)
            if span.start - LINES_BEFORE <= number < span.stop + LINES_AFTER
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("count", type=int, nargs="?", default=40)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    for number, excerpt in enumerate(sample(PACKAGE, options.count, options.seed), 1):
        print(f"--- {number}. {excerpt}")


if __name__ == "__main__":
    main()
