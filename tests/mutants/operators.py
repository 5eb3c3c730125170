"""The small faults that can be put into a source file. Each keeps the file's number of lines."""

import ast
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mutants.blocks import FUNCTIONS
from mutants.probes import DEFAULTS

OPPOSITE_CALLS = {"min": "max", "max": "min", "any": "all", "all": "any"}


class Fault(NamedTuple):
    file: str
    start: int  # in bytes
    end: int
    new: str
    line: int
    what: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} {self.what}"

    def overlaps(self, other: "Fault") -> bool:
        return self.file == other.file and self.start < other.end and other.start < self.end


def faults_of(file: str, source: str) -> list[Fault]:
    """Return those inside functions. Constants, texts and logging get none, as no test should pin them."""
    data = source.encode()
    starts = [0]
    for line in data.splitlines(keepends=True):
        starts.append(starts[-1] + len(line))
    faults = []
    for statement, node, template, harm in _changes(ast.parse(source), None):
        start, end = (
            starts[node.lineno - 1] + node.col_offset,
            starts[node.end_lineno - 1] + node.end_col_offset,
        )
        old = data[start:end].decode()
        new = template.replace("@", old) if "@" in template else template + "\n" * old.count("\n")
        faults.append(
            Fault(file, start, end, new, statement.lineno, f"{harm}: {' '.join(old.split())[:120]}")
        )
    return faults


def with_faults(source: str, faults: Iterable[Fault]) -> str:
    data = source.encode()
    for fault in sorted(faults, reverse=True):
        data = data[: fault.start] + fault.new.encode() + data[fault.end :]
    return data.decode()


def _changes(node: ast.AST, statement: ast.stmt | None) -> Iterator[tuple[ast.stmt, ast.AST, str, str]]:
    """Yield the statement, the node to replace, its new text with `@` for the old, and a description."""
    if isinstance(node, ast.Assert | ast.Raise | ast.JoinedStr | ast.arguments) or _is_logging(node):
        return
    if statement:
        yield from ((statement, *one) for one in _changes_of(node))
    for child in ast.iter_child_nodes(node):
        is_inside = isinstance(child, ast.stmt) and (statement or isinstance(node, FUNCTIONS))
        yield from _changes(child, child if is_inside else statement)


def _changes_of(node: ast.AST) -> Iterator[tuple[ast.AST, str, str]]:
    # A condition still runs, as it may bind a name.
    match node:
        case ast.Expr(ast.Call() | ast.Await()) | ast.AugAssign() | ast.Delete():
            yield node, "pass", "left out"
        case ast.Assign([ast.Attribute() | ast.Subscript()]):
            yield node, "pass", "left out"
        case ast.If(test) | ast.IfExp(test):
            yield test, "((@) and False)", "never true"
            yield test, "((@) or True)", "always true"
        case ast.BoolOp(op, values) if not isinstance(values[-1], DEFAULTS):
            template = "((@) and False)" if isinstance(op, ast.Or) else "((@) or True)"
            yield from ((one, template, "clause dropped") for one in values)
        case ast.Call(ast.Name(name) as function) if name in OPPOSITE_CALLS:
            yield function, OPPOSITE_CALLS[name], f"{OPPOSITE_CALLS[name]} for"
        case ast.BinOp(_, ast.Add() | ast.Sub(), ast.Name() | ast.Attribute() as right):
            yield right, "((@) * 0)", "term dropped"


def _is_logging(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and ast.unparse(node).startswith("_log.")
