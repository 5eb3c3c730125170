"""Compiles a package so that each block of statements sets its own byte in a file when it runs.

Each worker of pytest has one such file, which its sidecars map too. So a killed one has left its marks.
"""

import ast
from pathlib import Path

from mutants.probes import replace_byte_code

MAPPER = """
def _map_marks():
    import builtins, mmap, os
    try:
        with open(os.path.join({folder!r}, os.environ["PYTEST_XDIST_WORKER"] + ".marks"), "r+b") as file:
            builtins._marks_ = mmap.mmap(file.fileno(), 0)
    except (KeyError, OSError):
        builtins._marks_ = bytearray({size})
_map_marks()
"""
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

Blocks = dict[str, dict[int, int]]  # by file and by the first line of a statement: the number of its block


def instrument(package: Path, folder: Path) -> tuple[Blocks, int]:
    """Return the blocks inside functions, and their number. ``folder`` is for the files of marks."""
    blocks: Blocks = {}
    count = 0
    for path in sorted(package.rglob("*.py"), key=lambda one: one == package / "__init__.py"):
        tree = ast.parse(path.read_text("utf-8"))
        lines = blocks[path.relative_to(package).as_posix()] = {}
        for owner, body in _bodies(tree):
            is_new, marked = (
                True,
                body[: isinstance(owner, FUNCTIONS) and ast.get_docstring(owner) is not None],
            )
            for statement in body[len(marked) :]:
                if is_new:
                    (mark,) = ast.parse(f"_marks_[{count}] = 1").body
                    for node in ast.walk(mark):
                        ast.copy_location(node, statement)
                    marked.append(mark)
                    count += 1
                marked.append(statement)
                lines.setdefault(statement.lineno, count - 1)
                is_new = hasattr(statement, "body") or isinstance(
                    statement, ast.Match
                )  # It may have returned.
            body[:] = marked
        if path == package / "__init__.py":
            tree.body += ast.parse(MAPPER.format(folder=str(folder), size=count)).body
        replace_byte_code(path, tree)
    return blocks, count


def _bodies(node: ast.AST, is_in_function: bool = False) -> list[tuple[ast.AST, list[ast.stmt]]]:
    is_in_function = isinstance(node, FUNCTIONS) or (is_in_function and not isinstance(node, ast.ClassDef))
    parts = (getattr(node, name, None) for name in ("body", "orelse", "finalbody"))
    found = [(node, part) for part in parts if is_in_function and isinstance(part, list)]
    return found + [one for child in ast.iter_child_nodes(node) for one in _bodies(child, is_in_function)]
