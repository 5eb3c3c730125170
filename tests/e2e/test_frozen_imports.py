"""A newer standard library may begin to import a module that the spec leaves out."""

import ast
import re
import runpy
import sysconfig
import zipfile
from pathlib import Path

import pytest

from e2e.test_frozen import program
from peers.sidecar import ROOT, command

# These fail in the frozen program, so the sidecar must not use them.
UNUSABLE_MODULES = ("concurrent.futures.process", "encodings.bz2_codec", "xml.dom", "xml.sax")
UNUSABLE_FUNCTIONS = {"_test_generator", "as_uri", "find_distributions", "from_uri", "invalidate_caches"}


def left_out():
    spec = ast.parse((ROOT / "build" / "kukuri-sidecar.spec").read_bytes())
    (excludes,) = (one for one in ast.walk(spec) if isinstance(one, ast.keyword) and one.arg == "excludes")
    spare = runpy.run_path(str(ROOT / "build" / "spare_modules.py"))["unneeded"]()
    return [*ast.literal_eval(excludes.value.left), *spare]


def bundled_sources():
    from PyInstaller.archive.readers import CArchiveReader

    frozen = program(Path(*command(frozen=True)))
    names = set(CArchiveReader(str(frozen)).open_embedded_archive("PYZ.pyz").toc)
    with zipfile.ZipFile(frozen.parent / "_internal" / "base_library.zip") as base:
        names |= {re.sub(r"(/__init__)?\.pyc", "", one).replace("/", ".") for one in base.namelist()}
    for name in names:
        stem = Path(sysconfig.get_path("stdlib"), *name.split("."))
        for path in (stem.with_suffix(".py"), stem / "__init__.py"):
            if path.exists():
                yield name, path.read_bytes()


def needed_imports(node, place):
    """Yield each import that has no alternative, with the name of its function."""
    if isinstance(node, ast.Import | ast.ImportFrom):
        prefix = f"{'.' * node.level}{node.module}." if isinstance(node, ast.ImportFrom) else ""
        yield from ((place, prefix + one.name) for one in node.names)
    elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        place = f"{place}.{node.name}"
    handled = " ".join(ast.unparse(one.type) for one in getattr(node, "handlers", ()) if one.type)
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr) and "ImportError" not in handled:
            yield from needed_imports(child, place)


@pytest.mark.long
def test_the_standard_library_needs_nothing_that_is_left_out():
    absent = tuple(f"{name}." for name in left_out())
    found = {
        place: module
        for name, source in bundled_sources()
        for place, module in needed_imports(ast.parse(source), name)
        if f"{module}.".startswith(absent)
    }
    assert "random._test_generator" in found
    new = {
        place: module
        for place, module in found.items()
        if not place.startswith(UNUSABLE_MODULES) and place.rpartition(".")[2] not in UNUSABLE_FUNCTIONS
    }
    assert not new, f"bundle these modules, or list their users as unusable: {new}"


@pytest.mark.long
def test_the_sidecar_uses_nothing_that_fails_when_frozen():
    use = re.compile("|".join([*UNUSABLE_MODULES, *(rf"\b{name}\(" for name in UNUSABLE_FUNCTIONS)]))
    assert not [path for path in (ROOT / "sidecar").rglob("*.py") if use.search(path.read_text("utf-8"))]
