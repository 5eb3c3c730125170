"""Collect what `make publish FROM=folder` uploads: `collect_release.py OUT FOLDER`.

The platform packages and wheels are those that the workflow has built, at any depth of the folder. The npm
client is packed here, because the workflow's client downloads no program. A registry never takes a version
twice, so nothing is written unless the release is complete.
"""

import gzip
import io
import re
import shutil
import sys
import tarfile
import zipfile
import zlib
from collections.abc import Iterable
from pathlib import Path

from packages import NODE, TARGETS, TAURI_PAGE, VERSION, Target, node_client, npm_sources, write_tar

PACKAGE = re.compile(r"(?:kukuri[-_]sidecar|tauri-plugin-kukuri-api)\D.*\.(?:tgz|whl)")
VERSION_IN_NAME = re.compile(r"-(\d+\.\d+\.\d+.*?)(?:\.tgz|-py3-.*)$")
CLIENT, TAURI_CLIENT = f"kukuri-sidecar-{VERSION}.tgz", f"tauri-plugin-kukuri-api-{VERSION}.tgz"
DOWNLOAD = "Download and unpack all artifacts of the tag's run into an empty folder."


class ReleaseError(Exception):
    """The folder does not hold one whole release of this clone."""


def main(out: Path, given: str) -> None:
    found = packages_in(folder_named(given, out), out)
    check_versions(found)
    chosen = choose(found)
    for path in chosen:
        check_whole(path)
    check_clients(found)

    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)
    for path in chosen:
        shutil.copyfile(path, out / path.name)
    write_tar(
        out / CLIENT, npm_sources(NODE, node_client(VERSION, list(TARGETS.values()), for_registry=True))
    )
    write_tar(out / TAURI_CLIENT, npm_sources(TAURI_PAGE, {"version": VERSION}))


def folder_named(given: str, out: Path) -> Path:
    folder = Path(given).expanduser().resolve()
    if not given or not folder.is_dir():
        raise ReleaseError(f'FROM="{given}" is not a folder. {DOWNLOAD}')
    if folder.is_relative_to(out):
        raise ReleaseError(f"This command empties {out}. Move the artifacts to another folder.")
    return folder


def packages_in(folder: Path, out: Path) -> list[Path]:
    """Return our npm packages and wheels, without those that an earlier run has collected."""
    files = [path for path in sorted(folder.rglob("*")) if not path.is_relative_to(out)]
    return [path for path in files if PACKAGE.fullmatch(path.name)]


def check_versions(found: list[Path]) -> None:
    others = [path for path in found if VERSION_IN_NAME.findall(path.name) != [VERSION]]
    if others:
        raise ReleaseError(
            f"This clone has version {VERSION}, and these packages do not:{listed(others)}"
            f"Check out the tag of the release. {DOWNLOAD}"
        )


def patterns(target: Target) -> dict[str, str]:
    platform = f"{target.npm_os}-{target.npm_cpu}"
    return {
        f"the npm package for {platform}": f"{target.npm_name}-{VERSION}.tgz",
        f"the wheel for {platform}": f"kukuri_sidecar-{VERSION}-py3-none-{target.wheel.format('*')}.whl",
    }


def choose(found: list[Path]) -> list[Path]:
    """Return one npm package and one wheel for each platform."""
    matches = {
        what: [path for path in found if path.match(pattern)]
        for target in TARGETS.values()
        for what, pattern in patterns(target).items()
    }
    if missing := [what for what, paths in matches.items() if not paths]:
        raise ReleaseError(f"The folder lacks:{listed(missing)}{DOWNLOAD}")
    for what, paths in matches.items():
        if len({path.read_bytes() for path in paths}) > 1:
            raise ReleaseError(f"The folder has different builds of {what}:{listed(paths)}{DOWNLOAD}")
    return [paths[0] for paths in matches.values()]


def check_whole(path: Path) -> None:
    """Read a package to its end, where both formats compare their checksums."""
    try:
        if path.suffix == ".tgz":
            tarfile.open(fileobj=io.BytesIO(gzip.decompress(path.read_bytes()))).close()
        else:
            with zipfile.ZipFile(path) as wheel:
                for name in wheel.namelist():
                    wheel.read(name)
    except (OSError, EOFError, zlib.error, tarfile.TarError, zipfile.BadZipFile) as exc:
        raise ReleaseError(f"{path} is damaged: {exc}. {DOWNLOAD}") from exc


def check_clients(found: list[Path]) -> None:
    """Refuse a clone whose clients are not the workflow's, as commits after a tag still have its version."""
    ours = {
        CLIENT: list(npm_sources(NODE, node_client(VERSION, [], for_registry=False))),
        TAURI_CLIENT: list(npm_sources(TAURI_PAGE, {"version": VERSION})),
    }
    for path in found:
        if path.name in ours:
            check_whole(path)
            with tarfile.open(path) as tar:
                theirs = {(one.name, file.read()) for one in tar if (file := tar.extractfile(one))}
            if differing := theirs ^ {(entry.name, entry.data) for entry in ours[path.name]}:
                names = sorted({name.removeprefix("package/") for name, _ in differing})
                raise ReleaseError(
                    f"These files differ between the clone and {path}:{listed(names)}"
                    f"Check out the tag v{VERSION}, without changes of your own."
                )


def listed(items: Iterable[object]) -> str:
    return "".join(f"\n  {item}" for item in items) + "\n"


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve(), sys.argv[2])
    except ReleaseError as error:
        sys.exit(f"Nothing was uploaded. {error}")
