"""The headers of programs for each platform, which is all that the packer reads of them."""

import struct


def mach_o(processor: int, command: int, *fields: int) -> bytes:
    """A program with one load command besides a segment, as in mach-o/loader.h."""
    commands = struct.pack("<2I", 0x19, 8) + struct.pack(
        f"<{2 + len(fields)}I", command, 8 + 4 * len(fields), *fields
    )
    return struct.pack("<8I", 0xFEEDFACF, processor, 0, 2, 2, len(commands), 0, 0) + commands


def version(major: int, minor: int) -> int:
    return major << 16 | minor << 8


def elf(processor: int, glibc: str) -> bytes:
    return b"\x7fELF" + bytes(14) + struct.pack("<H", processor) + f"GLIBC_2.4\0GLIBC_{glibc}\0".encode()


INTEL, SILICON = 0x0100_0007, 0x0100_000C
MACOS = 1  # of the platforms in a build version
PROGRAMS = {
    "aarch64-apple-darwin": mach_o(SILICON, 0x32, MACOS, version(11, 0), version(15, 0), 0),
    "x86_64-apple-darwin": mach_o(INTEL, 0x24, version(10, 13), version(14, 0)),
    "x86_64-unknown-linux-gnu": elf(62, "2.28"),
    "aarch64-unknown-linux-gnu": elf(183, "2.28"),
    "x86_64-pc-windows-msvc": b"MZ" + bytes(58) + struct.pack("<I4sH", 64, b"PE\0\0", 0x8664),
}
