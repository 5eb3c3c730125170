"""Our entries in a project's package.json or requirements.txt. All else in these files is the user's."""

import json
import re
from pathlib import Path

from new_files import VENV_PYTHON
from vendor_archives import Archive, npm_name, pack_tarballs, pack_wheels, tarball, wheel

from packages import TARGETS, Target

Archives = dict[Target | None, Archive]
BOM = "\ufeff"


class RefusedError(Exception):
    """The project cannot be changed safely. The message says what to do."""


class TextFile:
    """A file of the user's, which keeps its line ends and its encoding."""

    def __init__(self, path: Path) -> None:
        self.path = path
        text = path.read_bytes().decode(errors="surrogateescape")
        self.start = BOM if text.startswith(BOM) else ""
        self.newline = "\r\n" if "\r\n" in text else "\n"
        self.text = text.removeprefix(BOM).replace("\r\n", "\n")

    def encoded(self, text: str) -> bytes:
        return (self.start + text.replace("\n", self.newline)).encode(errors="surrogateescape")


class Npm:
    FILE, INSTALL = "package.json", "npm install"
    SECTIONS = ("dependencies", "devDependencies", "optionalDependencies")
    pack, archive = staticmethod(pack_tarballs), staticmethod(tarball)

    def __init__(self, folder: Path) -> None:
        self.file = TextFile(folder / self.FILE)
        try:
            about = json.loads(self.file.text)
            needed = {name: str(spec) for key in self.SECTIONS for name, spec in about.get(key, {}).items()}
        except (ValueError, AttributeError) as error:
            raise RefusedError(f"Repair {self.file.path}, which cannot be read: {error}") from error
        systems = (None, *TARGETS.values())
        self.specs = {system: needed[npm_name(system)] for system in systems if npm_name(system) in needed}

    def archives(self) -> Archives:
        names = (re.fullmatch(r"file:(?:\./)?vendor/(.+)", spec) for spec in self.specs.values())
        return {one.system: one for name in names if name and (one := tarball(name[1]))}

    def check(self) -> None:
        for system, spec in self.specs.items():
            if system not in self.archives():
                raise RefusedError(
                    f"{self.file.path} takes {npm_name(system)} from {spec!r}, which `make new` "
                    "did not write. To let `make vendor` manage it, delete that line."
                )

    def naming(self, archives: Archives) -> bytes:
        """Programs are optional, so that npm passes over those of other systems."""
        about = json.loads(self.file.text)
        for system, archive in archives.items():
            name = npm_name(system)
            present = [key for key in self.SECTIONS if name in about.get(key, {})]
            for key in present or ["optionalDependencies" if system else "dependencies"]:
                about.setdefault(key, {})[name] = f"file:vendor/{archive.name}"
        if about == json.loads(self.file.text):
            return self.file.encoded(self.file.text)
        indent = re.search(r'^([ \t]+)"', self.file.text, re.MULTILINE)
        return self.file.encoded(
            json.dumps(about, indent=indent[1] if indent else 2, ensure_ascii=False) + "\n"
        )


class Pip:
    FILE, INSTALL = "requirements.txt", f"{VENV_PYTHON} -m pip install -r requirements.txt"
    LINE = re.compile(
        r"\s*(?:\.[/\\])?vendor[/\\](?P<name>\S+\.whl)(?P<extras>\[.*?\])?"
        r"(?:\s*;\s*(?P<marker>[^#]*?))?(?P<comment>\s+#.*)?\s*"
    )
    pack, archive = staticmethod(pack_wheels), staticmethod(wheel)

    def __init__(self, folder: Path) -> None:
        self.file = TextFile(folder / self.FILE)
        self.lines = self.file.text.removesuffix("\n").split("\n") if self.file.text else []
        self.ours = {
            number: (archive, found)
            for number, line in enumerate(self.lines)
            if (found := self.LINE.fullmatch(line)) and (archive := wheel(found["name"]))
        }

    def archives(self) -> Archives:
        return {archive.system: archive for archive, _ in self.ours.values()}

    def check(self) -> None:
        for number, line in enumerate(self.lines):
            is_other_source = re.match(r"[^#]*kukuri[-_]sidecar", line, re.IGNORECASE)
            if line.startswith("<<<<<<<") or (is_other_source and number not in self.ours):
                raise RefusedError(
                    f"Line {number + 1} of {self.file.path} is {line!r}, which `make new` did not write. "
                    "To let `make vendor` manage kukuri-sidecar, delete that line."
                )

    def naming(self, archives: Archives) -> bytes:
        """Markers give each system one wheel. A line keeps its place, its extras and its comment."""
        markers: dict[Target | None, str] = {
            system: f'sys_platform == "{system.npm_os}" and platform_machine == "{system.machine}"'
            for system in archives
            if system
        }
        markers[None] = " and ".join(
            f'(sys_platform != "{system.npm_os}" or platform_machine != "{system.machine}")'
            for system in archives
            if system
        )
        lines, extras = list(self.lines), ""
        for number, (old, found) in self.ours.items():
            marker = (old.system and found["marker"]) or markers[old.system]
            extras = found["extras"] or ""
            lines[number] = f"./vendor/{archives[old.system].name}{extras} ; {marker}{found['comment'] or ''}"
        end = max(self.ours, default=len(lines)) + 1
        lines[end:end] = [
            f"./vendor/{archive.name}{extras} ; {markers[system]}"
            for system, archive in archives.items()
            if system not in self.archives()
        ]
        return self.file.encoded("\n".join(lines) + "\n")


Manifest = Npm | Pip
