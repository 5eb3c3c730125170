"""Where the program is, and the command `kukuri-sidecar` that runs it."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path

from kukuri_client.source_install import source_command

PROGRAM = "kukuri-sidecar.exe" if sys.platform == "win32" else "kukuri-sidecar"
BUNDLED = Path(__file__).parent / "sidecar" / PROGRAM
FROZEN = b"MEI\x0c\x0b\x0a\x0b\x0e"  # PyInstaller's mark at the end of what it makes
NOT_EXECUTABLE = (
    "is not executable: restore its execute bit with chmod +x, or move it off a disk that is mounted noexec"
)
ADVICE = (
    "With a clone of the repository in ../kukuri-sidecar, run this in a project of make new:\n"
    '  make -C ../kukuri-sidecar vendor DIR="$PWD"\n'
    "  pip install -r requirements.txt\n"
    "In any other project, run:\n"
    "  make -C ../kukuri-sidecar packages\n"
    "  pip install --force-reinstall ../kukuri-sidecar/dist/packages/*.whl\n"
    "PyInstaller bundles the program of that wheel. For another frozen app or a zipapp, copy the clone's\n"
    "dist/kukuri-sidecar to a folder `sidecar` beside the app."
)


def find_sidecar() -> str:
    """Return the program's path, or raise a FileNotFoundError that lists every place searched.

    The order is $KUKURI_SIDECAR_BIN, `sidecar/` of the application, the installed package, $PATH.
    """
    if named := os.environ.get("KUKURI_SIDECAR_BIN"):
        if Path(named).is_file():
            return named
        raise FileNotFoundError(f"KUKURI_SIDECAR_BIN: no program at {named}")
    searched = ["KUKURI_SIDECAR_BIN: not set"]
    for place, path in _candidates():
        if os.path.isfile(path):  # unlike Path.is_file, this does not raise for an unreadable folder
            return str(path)
        searched.append(f"{place}: no {path}")
    for folder in filter(None, os.get_exec_path()):
        path = Path(folder, PROGRAM)
        if not os.path.isfile(path):
            searched.append(f"PATH: no {path}")
        elif os.access(path, os.R_OK | os.X_OK) and is_frozen(path):
            return str(path)
        elif program := _behind_launcher(path):
            return str(program)
        else:
            searched.append(f"PATH: {path} is not executable, or is a launcher and not the program itself")
    places = "".join(f"  {line}\n" for line in dict.fromkeys(searched))
    raise FileNotFoundError(f"kukuri-sidecar not found.\n{places}{ADVICE}")


def bundled_program() -> str | None:
    """Return the program inside a frozen application, if it has one. Only that may get a storage key."""
    if not getattr(sys, "frozen", False):
        return None
    return next((str(path) for _, path in _own_candidates() if os.path.isfile(path)), None)


def require_executable(program: str) -> None:
    """Name the cause, where the system would only say "Permission denied". A bare name is left to $PATH."""
    if os.path.dirname(program) and os.path.isfile(program) and not os.access(program, os.X_OK):
        raise PermissionError(errno.EACCES, f"{program} {NOT_EXECUTABLE}")


def _own_candidates() -> Iterator[tuple[str, Path]]:
    for folder in _application_folders():
        yield "application", folder / "sidecar" / PROGRAM
    yield "this package", BUNDLED


def _candidates() -> Iterator[tuple[str, Path]]:
    """Yield (label for the error message, path) for the application and then the installed package."""
    yield from _own_candidates()
    # A zipapp has its own copy of the client, so an installed wheel is in a different place.
    for package in distributions(name="kukuri-sidecar"):
        yield "installed package", Path(str(package.locate_file(f"kukuri_client/sidecar/{PROGRAM}")))
    if command := source_command():
        yield "installed package", command


def _application_folders() -> Iterator[Path]:
    """Yield the folders of the application's resources, executable and entry script."""
    # PyInstaller names its resource folder in sys._MEIPASS, py2app in $RESOURCEPATH.
    # Under any other freezer, that variable would come from whoever starts the application.
    frozen = getattr(sys, "frozen", False)
    of_py2app = os.getenv("RESOURCEPATH") if frozen == "macosx_app" else None
    if frozen and (resources := getattr(sys, "_MEIPASS", of_py2app)):
        yield Path(resources)
    if sys.executable:
        yield Path(sys.executable).parent
    script = getattr(sys.modules.get("__main__"), "__file__", None)
    if script and script != "<stdin>":
        folder = Path(script).resolve().parent
        yield folder.parent if folder.is_file() else folder  # a zipapp's script is app.pyz/__main__.py


def _behind_launcher(launcher: Path) -> Path | None:
    """Return the program of the Python environment that a launcher belongs to, as after `pipx install`."""
    prefix = launcher.resolve().parent.parent
    for site in (*prefix.glob("lib/python*/*-packages"), prefix / "Lib/site-packages"):
        if (program := site / "kukuri_client/sidecar" / PROGRAM).is_file():
            return program
        if (site / "kukuri_sidecar/cli.py").is_file():
            return launcher  # after an install from source, this command runs the sidecar's own code
    return None


def is_frozen(path: Path) -> bool:
    """Tell it from the commands of this name that npm and pip make, which would look for it in their turn."""
    return path.read_bytes().rfind(FROZEN) != -1


def main() -> None:
    """Become the program of this package, with our arguments. Another one might be this very command."""
    if not BUNDLED.is_file():
        sys.exit(f"kukuri-sidecar: no program at {BUNDLED}\n{ADVICE}")
    if not os.access(BUNDLED, os.X_OK):
        sys.exit(f"kukuri-sidecar: {BUNDLED} {NOT_EXECUTABLE}")
    command = [str(BUNDLED), *sys.argv[1:]]
    if sys.platform == "win32":
        sys.exit(subprocess.call(command))
    os.execv(command[0], command)  # noqa: S606
