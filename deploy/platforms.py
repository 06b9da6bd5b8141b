"""Platforms and versions of release binaries, and the C library that a binary needs."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

# Each package with a binary must contain this file. deploy/notices generates it.
NOTICES = Path(__file__).resolve().parent.parent / "crates/cli/LICENSE-THIRD-PARTY"


@dataclass(frozen=True)
class Platform:
    """A platform by the names that npm and Python use."""

    npm_os: str
    npm_cpu: str
    machine: str


PLATFORMS: dict[str, Platform] = {
    "linux-x64": Platform("linux", "x64", "x86_64"),
    "linux-arm64": Platform("linux", "arm64", "aarch64"),
    "darwin-x64": Platform("darwin", "x64", "x86_64"),
    "darwin-arm64": Platform("darwin", "arm64", "arm64"),
}


def parse_binary(argument: str) -> tuple[str, Path]:
    """Parses `PLATFORM=FILE`."""
    name, _, file = argument.partition("=")
    if name not in PLATFORMS or not Path(file).is_file():
        known = ", ".join(PLATFORMS)
        raise SystemExit(f"{argument}: expected PLATFORM=FILE with an existing file and a platform of {known}")
    return name, Path(file)


def needed_glibc(binary: bytes) -> tuple[int, int] | None:
    """The newest glibc version whose symbols a Linux binary uses; `None` for a static binary."""
    versions = re.findall(rb"\0GLIBC_(\d+)\.(\d+)", binary)
    return max(((int(major), int(minor)) for major, minor in versions), default=None)


def python_version(version: str) -> str:
    """A version of Cargo as Python writes it: `0.2.0-rc.1` is `0.2.0rc1`."""
    digits = "(?:0|[1-9][0-9]*)"
    found = re.fullmatch(rf"({digits}\.{digits}\.{digits})(?:-(alpha|beta|rc)\.({digits}))?", version)
    if not found:
        raise SystemExit(f"{version}: expected a version such as 0.2.0, 0.2.0-alpha.1, 0.2.0-beta.1 or 0.2.0-rc.1")
    release, stage, number = found.groups()
    return release + {"alpha": "a", "beta": "b", "rc": "rc"}[stage] + number if stage else release
