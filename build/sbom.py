"""Software bill of materials of a frozen build: a CycloneDX 1.6 document and all licence texts.

Some Python packages list the code compiled into them (PEP 770), and we look for it in the others. Debian and
conda know the packages of their libraries; for other systems only a library's name is known. The output does
not depend on the time or the place of the build.
"""

import json
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterable
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Any

Component = dict[str, Any]  # a CycloneDX component

# Only a part of these tools gets into the program, and it has a licence of its own.
PARTS = {
    "pyinstaller": ("only its loader", "GPL-2.0-or-later WITH Bootloader-exception"),
    "pyinstaller-hooks-contrib": ("only its runtime hooks", "Apache-2.0"),
}


def collect(sources: Iterable[str], version: str, own_licence: Path, target: Path) -> list[tuple[str, str]]:
    """Write `sbom.json` and `licences/` below `target` for a build of the files `sources`.

    Returns PyInstaller's `datas`: (file, folder in the bundle).
    """
    shutil.rmtree(target, ignore_errors=True)
    (target / "licences").mkdir(parents=True)
    shutil.copy(own_licence, target / "licences" / "kukuri-sidecar.txt")
    components: dict[str, Component] = {}
    for component, texts in _bundled({Path(source).resolve() for source in sources}):
        components[component["bom-ref"]] = component
        if texts:
            text = "\n\n".join(path.read_text("utf-8", "replace").strip() for path in sorted(texts)) + "\n"
            (target / "licences" / f"{component['name']}.txt").write_text(text, "utf-8")
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": _component("application", "kukuri-sidecar", version, "MIT")},
        "components": [components[ref] for ref in sorted(components)],
    }
    (target / "sbom.json").write_text(json.dumps(document, indent=1, ensure_ascii=False) + "\n", "utf-8")
    files = sorted(path for path in target.rglob("*") if path.is_file())
    return [(str(path), str(path.parent.relative_to(target))) for path in files]


def _bundled(sources: set[Path]) -> Iterable[tuple[Component, list[Path]]]:
    prefix = Path(sys.base_prefix).resolve()
    places = (Path(sysconfig.get_path("stdlib"), "LICENSE.txt"), *prefix.glob("LICENSE*.txt"))
    yield (
        _component("application", "python", platform.python_version(), "Python-2.0"),
        [path for path in places if path.exists()],
    )
    for found in distributions():
        files = {Path(str(found.locate_file(file))).resolve() for file in found.files or ()}
        if files & sources:
            for module in sorted(path for path in files & sources if path.suffix in (".so", ".pyd")):
                yield from _linked_into(module, found, files)
            sources -= files
            yield _package(found), [path for path in files if _is_licence(path)]
            for document in sorted(path for path in files if path.parent.name == "sboms"):
                for part in json.loads(document.read_text("utf-8")).get("components", []):
                    yield {"bom-ref": part.get("purl", part["name"]), **part}, []
    yield from _conda(prefix, sources)
    if sys.platform == "linux" and shutil.which("dpkg-query"):
        # The system's Python shares its prefix with all other libraries.
        own = Path(sysconfig.get_path("stdlib")).resolve() if prefix == Path("/usr") else prefix
        for source in sorted(sources):
            if ".so" in source.name and own not in source.parents:
                yield from _debian(source)


def _linked_into(
    module: Path, package: Distribution, files: set[Path]
) -> Iterable[tuple[Component, list[Path]]]:
    """Return the libraries inside an extension module that its package does not declare."""
    code = module.read_bytes()
    if module.name.startswith("_sodium."):
        # The module lacks the function that tells the version, but PyNaCl's changelog begins with the newest.
        (version, *_) = re.findall(r"libsodium`* to (\d[\w.-]*\w)", package.read_text("METADATA") or "")
        texts = [path for path in files if _is_licence(path) and "libsodium" in path.name]
        yield _component("library", "libsodium", version, "ISC", f"pkg:generic/libsodium@{version}"), texts
    if module.name.startswith("_cffi_backend.") and not re.search(rb"libffi[\w.-]*\.(so|dylib|dll)", code):
        about = {"description": "linked into cffi, which does not tell the version"}
        yield _component("library", "libffi", None, "MIT", "pkg:generic/libffi") | about, []
    for commit in sorted({one.decode() for one in re.findall(rb"/rustc/([0-9a-f]{40})", code)}):
        purl = f"pkg:github/rust-lang/rust@{commit}#library"
        yield _component("library", "rust-std", commit, "MIT OR Apache-2.0", purl), []


def _package(found: Distribution) -> Component:
    about = found.metadata
    name = re.sub(r"[-_.]+", "-", about["Name"]).lower()
    purl = f"pkg:pypi/{name}@{found.version}"
    if name in PARTS:
        part, terms = PARTS[name]
        return _component("library", name, found.version, terms, purl) | {"description": part}
    classifiers = [line for line in about.get_all("Classifier", []) if line.startswith("License ::")]
    licence = about.get("License-Expression") or about.get("License") or " ".join(classifiers)
    licence = licence if len(licence) < 100 else classifiers[0]  # some packages put the whole text there
    return _component("library", name, found.version, licence.rpartition(":: ")[2], purl)


def _conda(prefix: Path, sources: set[Path]) -> Iterable[tuple[Component, list[Path]]]:
    """Return the packages that own the libraries of a conda Python.

    Their licences are in the package cache; those of GCC's libraries are installed.
    """
    for record in sorted(prefix.glob("conda-meta/*.json")):
        about = json.loads(record.read_text("utf-8"))
        name, version, licence = about["name"], about["version"], about["license"]
        files = {(prefix / file).resolve() for file in about["files"]}
        if files & sources and name not in ("python", "libpython"):
            build = f"build={about['build']}&channel=conda-forge&subdir={about['subdir']}"
            texts = [path for path in files if "licenses" in path.parts]
            texts += Path(about["extracted_package_dir"], "info", "licenses").rglob("*")
            yield (
                _component("library", name, version, licence, f"pkg:conda/{name}@{version}?{build}"),
                [path for path in texts if path.is_file() and path.suffix.lower() not in (".docx", ".rtf")],
            )


def _debian(library: Path) -> Iterable[tuple[Component, list[Path]]]:
    """Return the package that owns a library.

    With a merged /usr it may be registered under the other path.
    """
    for path in (str(library), str(library).removeprefix("/usr")):
        owner = subprocess.run(["dpkg-query", "--search", path], capture_output=True, text=True)
        if owner.returncode == 0:
            package = owner.stdout.partition(": ")[0]
            show = ["dpkg-query", "--show", "--showformat", "${Package} ${Version}", package]
            name, version = subprocess.check_output(show, text=True).split()
            texts = [path for path in [Path("/usr/share/doc", name, "copyright")] if path.exists()]
            texts += [common for text in texts for common in _common_licences(text)]
            yield _component("library", name, version, None, f"pkg:deb/debian/{name}@{version}"), texts
            return
    yield _component("library", library.name, None, None), []


def _common_licences(notice: Path) -> set[Path]:
    """Return the texts that a Debian copyright file refers to instead of quoting them."""
    named = re.findall(r"/usr/share/common-licenses/[\w.-]*\w", notice.read_text("utf-8", "replace"))
    return {path.resolve() for path in map(Path, named) if path.exists()}


def _is_licence(path: Path) -> bool:
    return any(part.endswith(".dist-info") for part in path.parts) and bool(
        re.match(r"(?i)(licen[cs]e|copying|notice)", path.name)
    )


def _component(
    kind: str, name: str, version: str | None, licence: str | None, purl: str | None = None
) -> Component:
    component: Component = {"type": kind, "name": name, "bom-ref": purl or name}
    if version:
        component["version"] = version
    if licence:
        component["licenses"] = [{"license": {"name": licence}}]
    if purl:
        component["purl"] = purl
    return component
