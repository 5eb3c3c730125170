"""The version information in the properties of the Windows `.exe`."""

import re
from pathlib import Path

LICENCE = Path(__file__).parents[1] / "LICENSE"


def write(version: str, target: Path) -> str:
    """Write the file for PyInstaller's `EXE(version=...)`; return its path."""
    numbers = (*map(int, re.findall(r"\d+", version)[:3]), 0)  # release candidates have the same numbers
    notice, authors = re.findall(r"(Copyright \(c\) \d+ (.*))", LICENCE.read_text())[0]
    texts = {
        "CompanyName": authors,
        "FileDescription": "kukuri-sidecar",  # shown in the Task Manager and in the firewall's dialog
        "FileVersion": version,
        "InternalName": "kukuri-sidecar",
        "LegalCopyright": notice,
        "OriginalFilename": "kukuri-sidecar.exe",
        "ProductName": "kukuri-sidecar",
        "ProductVersion": version,
    }
    strings = ", ".join(f"StringStruct({name!r}, {text!r})" for name, text in texts.items())
    target.write_text(
        f"VSVersionInfo(FixedFileInfo({numbers}, {numbers}), [\n"
        f"  StringFileInfo([StringTable('040904B0', [{strings}])]),\n"
        "  VarFileInfo([VarStruct('Translation', [0x409, 1200])]),  # American English, UTF-16\n"
        "])\n"
    )
    return str(target)
