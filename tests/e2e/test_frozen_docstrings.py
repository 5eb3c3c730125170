"""The frozen program has lost unread docstrings, parameters' types and qualified names, and nothing else."""

import dis
import re
import subprocess
from importlib.machinery import PathFinder
from pathlib import Path
from types import CodeType

import pytest

from peers.launcher import from_source
from peers.sidecar import ROOT, command

pytestmark = pytest.mark.real_start


@pytest.fixture(scope="module")
def binary():
    (path,) = command(frozen=True)
    return path


@pytest.fixture(scope="module")
def archive(binary):
    from PyInstaller.archive.readers import CArchiveReader

    if Path(binary).parent.name == "windows":
        pytest.skip("the program for Windows is started by a script")
    return CArchiveReader(binary).open_embedded_archive("PYZ.pyz")


def compiled_from_source(name):
    top, *rest = name.split(".")
    path = Path(PathFinder.find_spec(top).origin).parent.joinpath(*rest)
    path = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
    return compile(path.read_bytes(), name, "exec", dont_inherit=True, optimize=0)


def within(code):
    yield code
    for one in code.co_consts:
        if isinstance(one, CodeType):
            yield from within(one)


def lines_of(code):
    """Leave out code that defines functions, as the further lines of their signatures have gone."""
    return [
        (one.co_name, one.co_firstlineno, [line for line, *_ in one.co_positions()])
        for one in within(code)
        if list(within(one)) == [one] and one.co_name != "__annotate__"
    ]


def texts_in(code):
    return {text for one in within(code) for text in one.co_consts if isinstance(text, str)}


def output_of(*line):
    return subprocess.run(line, input=b"", capture_output=True, timeout=90, check=True).stdout.decode()


def test_unread_docstrings_are_gone(archive):
    from kukuri_sidecar.assembly import node

    docstrings = {node.__doc__, node.Node.__doc__, node.Node.open.__doc__}
    assert docstrings <= texts_in(compiled_from_source(node.__name__))
    assert not docstrings & texts_in(archive.extract(node.__name__))


def test_tracebacks_name_the_files_and_lines_of_the_sources(archive):
    names = [
        one
        for one in archive.toc
        if one.startswith(("kukuri_sidecar.node", "kukuri_sidecar.rooms", "aioquic"))
    ]
    assert len(names) > 100
    for name in names:
        frozen = archive.extract(name)
        assert lines_of(frozen) == lines_of(compiled_from_source(name)), name
        path = "/".join(name.split("."))
        assert Path(frozen.co_filename).as_posix() in (f"{path}.py", f"{path}/__init__.py")


@pytest.mark.parametrize("name", ["aioquic.tls", "aioquic.quic.connection"])
def test_assertions_stay(archive, name):
    def count(code):
        steps = (step for one in within(code) for step in dis.get_instructions(one))
        return sum("ASSERTION" in step.opname or "AssertionError" in step.argrepr for step in steps)

    assert count(archive.extract(name)) == count(compiled_from_source(name)) > 0


def test_the_errors_of_dnspython_keep_their_texts(archive):
    import dns.message
    import dns.name

    for error in dns.name.LabelTooLong, dns.message.ShortHeader, dns.exception.FormError:
        assert str(error()) in texts_in(archive.extract(error.__module__))


def test_it_makes_the_published_schema_and_reference(binary):
    assert not output_of(binary, "schema", "--check", "--directory", ROOT / "rpc-schema")


@pytest.mark.long
def test_every_help_is_that_of_the_sources(binary):
    waiting, seen = [()], []
    while waiting:
        seen.append(words := waiting.pop())
        text = output_of(binary, *words, "--help")
        assert text.split() == output_of(*from_source(), *words, "--help").split()
        waiting += [(*words, one) for one in re.findall(r"^    ([a-z][a-z-]*)(?:  |$)", text, re.MULTILINE)]
    assert {("chat",), ("doctor",), ("serve", "relay"), ("serve", "keeper")} <= set(seen)
