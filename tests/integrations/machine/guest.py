"""A Debian guest in QEMU, with one processor and no outside network."""

import os
import socket
import subprocess
import time
from pathlib import Path

# The time limit in seconds for a boot or a scene. Without KVM, a busy machine needs minutes.
PATIENCE = 1200

KERNEL_OPTIONS = [
    "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 net.ifnames=0",
    f"systemd.default_timeout_start_sec={PATIENCE}",
    # These save time in emulation. With fixed addresses, QEMU translates each program only once.
    "norandmaps mitigations=off no_timer_check cryptomgr.notests",
]


def create_disk(path: Path, *, is_formatted: bool = True) -> Path:
    with path.open("wb") as disk:
        disk.truncate(1 << 30)
    if is_formatted:
        subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", path], check=True)
    return path


class Guest:
    """One boot. `disks` become /dev/vda, /dev/vdb and so on. Leaving the block cuts the power."""

    def __init__(self, work: Path, disks: list, kernel_options: str = "", qemu_options=()):
        self.console = work / "console.log"
        self.console.write_text("")
        self.shell, theirs = socket.socketpair()
        self.shell.settimeout(PATIENCE)
        self.lines = self.shell.makefile(errors="replace")
        has_kvm = os.access("/dev/kvm", os.R_OK | os.W_OK)
        command = ["qemu-system-x86_64", "-accel", "kvm" if has_kvm else "tcg", "-m", "768"]
        command += ["-nodefaults", "-no-reboot", "-display", "none", "-device", "virtio-rng-pci"]
        command += ["-kernel", "vmlinuz", "-append", " ".join([*KERNEL_OPTIONS, kernel_options])]
        command += ["-serial", f"file:{self.console}", "-serial", "chardev:shell"]
        command += ["-chardev", f"socket,id=shell,fd={theirs.fileno()}"]
        command += ["-drive", "file=root.img,format=raw,if=none,id=root,cache=unsafe"]
        command += ["-device", "nvme,drive=root,serial=root", *qemu_options]
        for disk in disks:
            command += ["-drive", f"file={disk},format=raw,if=virtio"]
        with theirs:
            self.qemu = subprocess.Popen(command, cwd=work, pass_fds=[theirs.fileno()])

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.cut_power()
        self.lines.close()
        self.shell.close()
        if failure:
            print("The guest's console ends with:", self.console_text()[-3000:], sep="\n")

    def console_text(self) -> str:
        return self.console.read_text(errors="replace")

    def wait_for_console(self, text: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while text not in self.console_text():
            assert self.qemu.poll() is None, "the guest has ended"
            assert time.monotonic() < deadline, f"the console does not show {text!r}"
            time.sleep(0.2)

    def wait_for_shell(self) -> None:
        self._print_until("@ready")

    def run(self, command: str) -> None:
        """Runs one line as root, prints its output, and asserts that it succeeds."""
        self.shell.sendall(command.encode() + b"\n")
        assert self._print_until("@exit") == "@exit 0", f"failed: {command}"

    def _print_until(self, mark: str) -> str:
        for line in self.lines:
            if line.startswith(mark):
                return line.strip()
            print(line, end="", flush=True)
        raise AssertionError("the guest has ended")

    def shut_down(self) -> None:
        self.shell.sendall(b"systemctl poweroff\n")
        self.qemu.wait(PATIENCE)

    def cut_power(self) -> None:
        self.qemu.kill()
        self.qemu.wait()
