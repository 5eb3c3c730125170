"""Leaves unread docstrings and parameters' types out of the frozen program, where they would stay in memory.

PyInstaller's `optimize=2` would also drop the assertions, with which aioquic checks what peers send. So the
spec compiles the modules here, and lists the .pyc files in their place.
"""

import ast
import marshal
from collections.abc import Iterable
from importlib.util import MAGIC_NUMBER
from pathlib import Path

from small_code import smaller

Module = tuple[str, str, str]  # name, path and type, as in PyInstaller's `Analysis.pure`

# The `schema` command makes the reference from the docstrings of these.
OF_SCHEMA = tuple(
    f"kukuri_sidecar.{one}."
    for one in ("common_types", "errors", "events", "figures", "notes", "node.config", "rpc")
)
OF_ERROR_TEXTS = "dns."  # dnspython's errors take their text from the class's docstring.
READERS = (b"__doc__", b"singledispatch")  # A module with one of these may read its own.
PLACEHOLDER = " "  # For an empty one, `dataclass` would compute a docstring at each start.
PYC_HEADER = MAGIC_NUMBER + bytes(12)


def left_out(modules: Iterable[Module], folder: Path) -> list[Module]:
    """Compile the modules into ``folder``, and return the list for `PYZ`."""
    listed = []
    for name, path, kind in modules:
        if path and path.endswith(".py"):
            compiled = folder / name / f"{Path(path).stem}.pyc"  # `__init__` marks a package.
            compiled.parent.mkdir(parents=True, exist_ok=True)
            compiled.write_bytes(_compile(name, Path(path).read_bytes()))
            path = str(compiled)
        listed.append((name, path, kind))
    return listed


def _compile(name: str, source: bytes) -> bytes:
    tree = ast.parse(source, name)
    if not (f"{name}.".startswith(OF_SCHEMA) or any(word in source for word in READERS)):
        _blank(tree, keeps_classes=name.startswith(OF_ERROR_TEXTS))
    return PYC_HEADER + marshal.dumps(smaller(compile(tree, name, "exec", dont_inherit=True, optimize=0)))


def _blank(node: ast.AST, keeps_classes: bool) -> None:
    """Change only the values, so that all statements keep their lines."""
    match node:
        case ast.ClassDef() if keeps_classes:
            pass
        case ast.Module() | ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
            match node.body:
                case [ast.Expr(ast.Constant(str()) as docstring), *_]:
                    docstring.value = PLACEHOLDER
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        node.returns = None
        for parameter in ast.iter_child_nodes(node.args):
            if isinstance(parameter, ast.arg):
                parameter.annotation = None
    for block in "body", "orelse", "handlers", "finalbody", "cases":
        for child in getattr(node, block, ()):
            _blank(child, keeps_classes)
