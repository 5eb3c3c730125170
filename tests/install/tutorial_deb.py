"""`make new-deb`: follow the whole tutorial, unpack its .deb, and check the page and the sidecar in it."""

import os
import subprocess
import tempfile
from pathlib import Path
from shlex import quote

from install.tutorial import reader_in_a_clone, steps

UNPACK_BROTLI = "process.stdout.write(zlib.brotliDecompressSync(fs.readFileSync(0)))"


def scripts_in(program: bytes, target: Path) -> bytes:
    """Return the page's scripts. Tauri compresses each into a file of the build, and embeds that."""
    built = {
        path.read_bytes() for path in target.glob("release/build/family-*/out/tauri-codegen-assets/*.js")
    }
    embedded = (data for data in built if data in program)
    return b"".join(subprocess.check_output(["node", "-e", UNPACK_BROTLI], input=data) for data in embedded)


def main() -> None:
    target = Path(os.environ["CARGO_TARGET_DIR"]).resolve()
    with tempfile.TemporaryDirectory() as folder, reader_in_a_clone(Path(folder)) as reader:
        reader.shell.env["CARGO_TARGET_DIR"] = str(target)
        for step in steps():
            print(step.partition("\n")[0], "...", flush=True)
            reader.follow(step)

        (package,) = target.glob("release/bundle/deb/family_*.deb")
        unpacked = Path(folder, "unpacked")
        subprocess.run(["dpkg-deb", "--extract", package, unpacked], check=True)
        (window,) = unpacked.glob("usr/bin/*")
        program = window.read_bytes()
        assert b"Nothing to buy." in scripts_in(program, target), "the page has no list"
        assert reader.ticket.encode() in program, "the app does not know this run's keeper"
        reader.shell.run(f"{quote(str(unpacked / 'usr/lib/family/sidecar/kukuri-sidecar'))} --selftest")
    print(f"{package} ({package.stat().st_size / 1e6:.0f} MB) has the list, and its sidecar runs.")


if __name__ == "__main__":
    main()
