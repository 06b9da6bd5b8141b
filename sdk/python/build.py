#!/usr/bin/env python3
"""Builds a Python wheel: the module, with the binary of one platform or without a binary.

sdk/python/build.py VERSION OUT linux-x64=path/to/streamkeeper
sdk/python/build.py VERSION OUT
"""

from __future__ import annotations

import base64
import hashlib
import re
import sys
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent.parent / "deploy"))

from platforms import PLATFORMS, needed_glibc, parse_binary, python_version  # noqa: E402


def platform_tag(name: str, binary: bytes) -> str:
    """The platforms that pip may install the wheel on."""
    platform = PLATFORMS[name]
    if platform.npm_os == "darwin":
        return f"macosx_11_0_{platform.machine}"
    glibc = needed_glibc(binary)
    if glibc is None:
        return f"manylinux_2_17_{platform.machine}.musllinux_1_1_{platform.machine}"
    major, minor = max(glibc, (2, 17))
    return f"manylinux_{major}_{minor}_{platform.machine}"


def metadata(version: str) -> str:
    """The package's description for PyPI."""
    readme = (HERE / "README.md").read_text()
    return (
        f"Metadata-Version: 2.1\nName: streamkeeper\nVersion: {version}\n"
        "Summary: Resumable AI answers for ASGI applications, and a server for the Durable Streams protocol\n"
        "Home-page: https://github.com/streamkeeper/streamkeeper\nLicense: MIT\n"
        "Classifier: Typing :: Typed\nRequires-Dist: httpx>=0.27,<1\n"
        f"Requires-Python: >=3.8\nDescription-Content-Type: text/markdown\n\n{readme}"
    )


def build(version: str, out: Path, platform: str = "any", binary: bytes | None = None) -> Path:
    """Writes the wheel and returns its path."""
    version = python_version(version)
    tag = f"py3-none-{platform}"
    info = f"streamkeeper-{version}.dist-info"
    tags = "".join(f"Tag: py3-none-{part}\n" for part in platform.split("."))
    about = f"Wheel-Version: 1.0\nGenerator: streamkeeper\nRoot-Is-Purelib: {str(binary is None).lower()}\n{tags}"
    module = [*sorted(HERE.glob("streamkeeper/*.py")), HERE / "streamkeeper/py.typed"]
    files = [(f"streamkeeper/{file.name}", file.read_bytes(), 0o644) for file in module]
    if binary is not None:
        # pip installs scripts into the folder of programs, without a Python process in between.
        files.append((f"streamkeeper-{version}.data/scripts/streamkeeper", binary, 0o755))
    files += [(f"{info}/METADATA", metadata(version).encode(), 0o644), (f"{info}/WHEEL", about.encode(), 0o644)]
    files.append((f"{info}/LICENSE", (HERE.parent.parent / "LICENSE").read_bytes(), 0o644))
    record = ""
    for path, content, _ in files:
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(content)}\n"
    files.append((f"{info}/RECORD", f"{record}{info}/RECORD,,\n".encode(), 0o644))

    out.mkdir(parents=True, exist_ok=True)
    wheel = out / f"streamkeeper-{version}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED) as archive:
        for path, content, mode in files:
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100000 | mode) << 16
            entry.compress_type = zipfile.ZIP_DEFLATED
            archive.writestr(entry, content)
    return wheel


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    """Builds the wheel without a binary for `pip install sdk/python` (PEP 517), with the workspace's version."""
    manifest = (HERE.parent.parent / "Cargo.toml").read_text(encoding="utf-8")
    version = re.findall(r'^version = "(.+)"$', manifest, re.MULTILINE)[0]
    return build(version, Path(wheel_directory)).name


def main(arguments: list[str]) -> None:
    """Builds the wheel and prints its path."""
    if len(arguments) == 2:
        print(build(arguments[0], Path(arguments[1])))
    elif len(arguments) == 3:
        name, file = parse_binary(arguments[2])
        binary = file.read_bytes()
        print(build(arguments[0], Path(arguments[1]), platform_tag(name, binary), binary))
    else:
        raise SystemExit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
