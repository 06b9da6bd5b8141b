#!/usr/bin/env python3
"""Builds the npm packages: `streamkeeper`, and one package with the binary per platform.

    sdk/js/build.py VERSION OUT linux-x64=path/to/streamkeeper [PLATFORM=FILE ...]
"""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent.parent / "deploy"))

from platforms import NOTICES, PLATFORMS, needed_glibc, parse_binary  # noqa: E402

SCOPE = "@streamkeeper"
# deploy/try-release lowers it to save time.
GZIP_LEVEL = int(os.environ.get("GZIP_LEVEL", "9"))
COMMON: dict[str, object] = {
    "license": "MIT",
    "homepage": "https://github.com/streamkeeper/streamkeeper",
    "repository": {"type": "git", "url": "git+https://github.com/streamkeeper/streamkeeper.git"},
}


def pack(out: Path, files: dict[str, tuple[bytes, int]]) -> Path:
    """Writes a package with its licence, as `npm pack` does. `files` maps a path to its content and mode."""
    files = files | {"LICENSE": ((HERE.parent.parent / "LICENSE").read_bytes(), 0o644)}
    with tarfile.open(out, "w:gz", compresslevel=GZIP_LEVEL) as archive:
        for name, (content, mode) in sorted(files.items()):
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mode = len(content), mode
            archive.addfile(entry, io.BytesIO(content))
    return out


def manifest(fields: dict[str, object]) -> tuple[bytes, int]:
    """The content of a package.json."""
    return json.dumps(fields | COMMON, indent=2).encode(), 0o644


def platform_package(version: str, out: Path, name: str, binary: Path) -> Path:
    """The package that contains the binary of one platform."""
    platform, content = PLATFORMS[name], binary.read_bytes()
    fields: dict[str, object] = {
        "name": f"{SCOPE}/{name}",
        "version": version,
        "description": f"The streamkeeper binary for {name}",
        "os": [platform.npm_os],
        "cpu": [platform.npm_cpu],
    }
    # A static binary runs with every C library, so npm need not check for one.
    if platform.npm_os == "linux" and needed_glibc(content):
        fields["libc"] = ["glibc"]
    files = {
        "package.json": manifest(fields),
        "bin/streamkeeper": (content, 0o755),
        NOTICES.name: (NOTICES.read_bytes(), 0o644),
    }
    return pack(out / f"streamkeeper-{name}-{version}.tgz", files)


def main_package(version: str, out: Path, platforms: list[str]) -> Path:
    """The package that users install. npm picks the fitting binary from its optional dependencies."""
    subprocess.run(["node", HERE / "scripts/build.mjs"], check=True)
    fields = json.loads((HERE / "package.json").read_text())
    # The package is built, and npm would ask its users to approve the script `prepare`.
    del fields["scripts"], fields["devDependencies"]
    fields["version"] = version
    fields["optionalDependencies"] = {f"{SCOPE}/{name}": version for name in platforms}
    files = {"package.json": manifest(fields)}
    patterns = ["README.md", *fields["files"]]
    for path in (path for pattern in patterns for path in HERE.glob(pattern) if path.is_file()):
        name = path.relative_to(HERE).as_posix()
        files[name] = (path.read_bytes(), 0o755 if name in fields["bin"].values() else 0o644)
    return pack(out / f"streamkeeper-{version}.tgz", files)


def main(arguments: list[str]) -> None:
    """Builds all packages and prints their paths."""
    if len(arguments) < 3:
        raise SystemExit(__doc__)
    version, out = arguments[0], Path(arguments[1])
    binaries = dict(map(parse_binary, arguments[2:]))
    out.mkdir(parents=True, exist_ok=True)
    for name, binary in binaries.items():
        print(platform_package(version, out, name, binary))
    print(main_package(version, out, list(binaries)))


if __name__ == "__main__":
    main(sys.argv[1:])
