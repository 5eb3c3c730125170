"""Finds the guards of a source file, and compiles it so that each notes the tests in which it decides."""

import ast
import marshal
import struct
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from typing import NamedTuple

EXIT, CLAUSE = "exit", "clause"
EXITS = (ast.Return, ast.Raise, ast.Continue, ast.Break)
DEFAULTS = (ast.Constant, ast.Tuple, ast.List, ast.Dict, ast.JoinedStr)  # as in ``name or ""``
# Child sidecars inherit the test's name with their environment. Each note is written at once, as tests kill.
RECORDER = """
def _install_probe():
    import builtins
    from os import O_APPEND, O_WRONLY, close, environ, open, write
    noted = {{}}

    def probe(number, deciding, value):
        if bool(value) is deciding and noted.get(number) != (test := environ.get("PYTEST_CURRENT_TEST", "")):
            noted[number] = test
            try:
                fd = open({log!r}, O_WRONLY | O_APPEND)
                try:
                    write(fd, f"{{number}} {{test}}\\n".encode())
                finally:
                    close(fd)
            except OSError:
                pass
        return value

    builtins._probe_ = probe
_install_probe()
"""


class Guard(NamedTuple):
    kind: str
    file: str
    line: int
    last_line: int
    function: str
    text: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} {self.function}: {self.kind} {self.text}"


class Prober(ast.NodeVisitor):
    """A clause decides by being false in ``and``, or true in ``or``."""

    def __init__(self, file: str, guards: list[Guard]) -> None:
        self._file, self._guards, self._function = file, guards, ""

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        outer, self._function = self._function, node.name
        self.generic_visit(node)
        self._function = outer

    def visit_AsyncFunctionDef(self, node: ast.AsyncFunctionDef) -> None:
        self.visit_FunctionDef(node)

    def visit_If(self, node: ast.If) -> None:
        if isinstance(node.body[-1], EXITS):
            node.test = self._probed(EXIT, node.test, deciding=True)
        self.generic_visit(node)

    def visit_BoolOp(self, node: ast.BoolOp) -> None:
        if not isinstance(node.values[-1], DEFAULTS):
            deciding = isinstance(node.op, ast.Or)
            node.values = [self._probed(CLAUSE, one, deciding=deciding) for one in node.values]
        self.generic_visit(node)

    def _probed(self, kind: str, node: ast.expr, *, deciding: bool) -> ast.expr:
        if not self._function:
            return node
        arguments = [ast.Constant(len(self._guards)), ast.Constant(deciding), node]
        lines = node.lineno, node.end_lineno
        self._guards.append(Guard(kind, self._file, *lines, self._function, ast.unparse(node)))
        return ast.copy_location(ast.Call(ast.Name("_probe_", ast.Load()), arguments, []), node)


def instrument(package: Path, files: list[str], log: Path) -> list[Guard]:
    guards: list[Guard] = []
    for file in dict.fromkeys([*files, "__init__.py"]):
        path = package / file
        tree = ast.parse(path.read_text("utf-8"))
        if file == "__init__.py":
            tree.body += ast.parse(RECORDER.format(log=str(log))).body
        else:
            Prober(file, guards).visit(tree)
        replace_byte_code(path, tree)
    return guards


def replace_byte_code(path: Path, tree: ast.Module) -> None:
    """Leave the source as it is, so that lines keep their numbers and tests can still read it."""
    code = compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True)
    header = MAGIC_NUMBER + struct.pack("<3I", 0, int(path.stat().st_mtime), path.stat().st_size)  # PEP 552
    (cache := Path(cache_from_source(path))).parent.mkdir(exist_ok=True)
    cache.write_bytes(header + marshal.dumps(code))


def without(guard: Guard, source: str) -> str:
    """Return the source with an exit that never fires. Its condition still runs, as it may bind a name."""
    tree = ast.parse(source)
    conditions = (one for one in ast.walk(tree) if isinstance(one, ast.If))
    (node,) = (
        one for one in conditions if (one.test.lineno, ast.unparse(one.test)) == (guard.line, guard.text)
    )
    node.test = ast.BoolOp(ast.And(), [node.test, ast.Constant(False)])
    return ast.unparse(tree)
