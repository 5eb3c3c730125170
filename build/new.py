"""Write a project from templates/ and install it: `make new`.

    new.py --check        refuse what cannot work, before the program is built
    new.py FROZEN_FOLDER  make the project, with this program

The folder and the template come in NEW_DIR and NEW_TEMPLATE, so that no shell reads them again.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from new_files import TEMPLATES, VENV_PYTHON, Template, project_files
from vendor import REPEAT, vendor
from vendor_manifests import Npm, Pip

import packages
from packages import ROOT

INSTALLED = {"vendor", "node_modules", "package-lock.json", ".venv"}
EXAMPLE = "make new DIR=../my-app"


def choose_template(typed: str) -> Template:
    template = TEMPLATES.get(typed.strip().lower() or "react")
    if not template:
        sys.exit(f"There is no template {typed!r}. Set TEMPLATE to one of: {', '.join(TEMPLATES)}")
    return template


def choose_folder(typed: str, template: Template) -> Path:
    """Return the project's absolute path, or exit with the reason why it cannot be used."""
    if not typed.strip():
        sys.exit(f"Name the folder of your project: {EXAMPLE} [TEMPLATE={'|'.join(TEMPLATES)}]")
    folder = Path(os.path.realpath(ROOT / os.path.expanduser(typed.strip())))
    if folder.is_relative_to(ROOT.resolve()):
        sys.exit(f"{folder} is in the clone, and would be deleted with it. Name one outside: {EXAMPLE}")
    if found := [one for one in template.unusable if one in "".join(folder.parts[1:])]:
        sys.exit(f"The project's tools do not work in {folder}. Choose a path without {' and '.join(found)}")
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    if not existing.is_dir():
        sys.exit(f"{existing} is a file. Name a new or empty folder: {EXAMPLE}")
    if existing == folder and any(folder.iterdir()):
        sys.exit(f"{folder} is not empty, and was left as it is. Name a new or empty folder.")
    if not os.access(existing, os.W_OK):
        sys.exit(f"You may not write to {existing}. Name another folder: {EXAMPLE}")
    return folder


@contextmanager
def undone_on_failure(folder: Path, names: set[str]) -> Iterator[None]:
    """Make the folder. After a failure, remove these names from it, and the folders that were made for it."""
    made = [path for path in (folder, *folder.parents) if not path.exists()]
    try:
        folder.mkdir(parents=True, exist_ok=True)
        yield
    except BaseException:
        for path in (folder / name for name in names):
            shutil.rmtree(path, ignore_errors=True)
            with suppress(OSError):
                path.unlink()
        for path in made:
            with suppress(OSError):  # Somebody else has put something there.
                path.rmdir()
        raise


def run(folder: Path, program: str, *arguments: str) -> None:
    if subprocess.run([shutil.which(program) or program, *arguments], cwd=folder).returncode:
        sys.exit(f"{Path(program).name} has failed, so no project was made. Its reason is above.")


def install_with_npm(folder: Path) -> None:
    # Without --include, NODE_ENV=production would leave out Vite.
    options = (
        "--include=dev",
        "--include=optional",
        "--prefer-offline",
        "--no-audit",
        "--no-fund",
        "--no-update-notifier",
        "--loglevel=error",
    )
    run(folder, "npm", "install", *options)


def install_with_pip(folder: Path) -> None:
    # The Python that runs this may be the one in the clone's .venv.
    run(folder, getattr(sys, "_base_executable", sys.executable), "-m", "venv", ".venv")
    options = ("--quiet", "--disable-pip-version-check", "--no-index")
    run(folder, str(folder / VENV_PYTHON), "-m", "pip", "install", *options, "-r", "requirements.txt")


def make_project(folder: Path, template: Template, frozen: Path) -> None:
    target, program = packages.read_program(frozen)
    files = project_files(template, folder.name, target.npm_name)
    with undone_on_failure(folder, {name.partition("/")[0] for name in files} | INSTALLED):
        for name, data in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(data)
        kind, install = (Npm, install_with_npm) if Npm.FILE in files else (Pip, install_with_pip)
        vendor(folder, kind, [(target, program)])
        print("installing ...", flush=True)
        install(folder)
    print(f"\n{packages.needs(target, program, REPEAT)}")
    if subprocess.run(["sh", ROOT / "build/need.sh", *template.window_tools]).returncode:
        print("Only the window and the installers need that. Until then, use the page in a browser.")
    print("\nYour project is ready, and its README says how to go on. Start it with:\n")
    print(f"  cd {shlex.quote(folder.as_posix())} && {template.start}\n")
    if template.window_tools:
        print("That serves the page to your browser. To start it in a window instead: npm run tauri dev\n")


def main(argument: str) -> None:
    template = choose_template(os.environ.get("NEW_TEMPLATE", ""))
    folder = choose_folder(os.environ.get("NEW_DIR", ""), template)
    if argument == "--check":
        sys.exit(subprocess.run(["sh", ROOT / "build/need.sh", *template.tools]).returncode)
    make_project(folder, template, Path(argument))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main(sys.argv[1])
    except (OSError, KeyboardInterrupt) as error:
        sys.exit(f"No project was made: {str(error) or 'interrupted'}")
