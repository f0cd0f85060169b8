"""usage: python3 -m tests.engines.pack_release BINARY FOLDER

Writes the last release's deploy/ to FOLDER, with its Debian package and image context in dist/.
Its own script packs them. The other packages are left out, since a debug binary is too large.
"""

import pathlib
import subprocess
import sys
import tempfile
from importlib.machinery import SourceFileLoader
from types import ModuleType

from tests.released import previous


def pack(checkout, program):
    package = sys.modules["package"] = ModuleType("package")
    package.__file__ = str(checkout / "scripts/package")
    SourceFileLoader("package", package.__file__).exec_module(package)
    # Cargo would download the dependencies of that version for their licences.
    package.read_licenses = lambda: ""
    with tempfile.TemporaryDirectory() as work:
        stripped = pathlib.Path(work, "headwater")
        subprocess.run(["strip", "-o", stripped, program], check=True)
        release = package.read_release(stripped, stripped.parent, checkout / "dist")
        binary = package.read_binary(stripped)
        package.pack_image_context(release, [binary])
        package.pack_deb(release, binary)


if __name__ == "__main__":
    folder = pathlib.Path(sys.argv[2])
    folder.mkdir()
    previous.extract(folder, "deploy", "scripts")
    pack(folder, sys.argv[1])
