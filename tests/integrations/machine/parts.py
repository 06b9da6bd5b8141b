"""Runs one part on a fresh guest: parts.py WORK PART. `run` prepares the folder WORK."""

import sys
from pathlib import Path

import power_cuts
from guest import PATIENCE, Guest, create_disk


def boot_and_play(work: Path, scenes: str, *, has_data_disk: bool = True) -> None:
    disks = [work / "files.img", work / "backups.img"]
    if has_data_disk:
        disks.append(work / "data.img")
    wait_for_disks = f"systemd.default_device_timeout_sec={PATIENCE if has_data_disk else 10}"
    with Guest(work, disks, wait_for_disks) as guest:
        guest.wait_for_shell()
        guest.run("udevadm wait /dev/vda && mount -t ext4 -o ro /dev/vda /files")
        for scene in scenes.split():
            guest.run(f"bash /clone/tests/integrations/machine/scenes.sh {scene}")
        guest.shut_down()


def package(work: Path) -> None:
    boot_and_play(work, "default_settings privileged_port restart_behind_socket removal")


def guide(work: Path) -> None:
    boot_and_play(work, "installation certificate_from_certbot revoked_key mistakes")
    boot_and_play(work, "absent_disk", has_data_disk=False)
    boot_and_play(work, "returned_disk emergencies incomplete_backup purge")


def upgrade(work: Path) -> None:
    boot_and_play(work, "older_installation newer_package way_back disk_below_private")


def main(work: Path, part: str) -> None:
    create_disk(work / "backups.img")
    create_disk(work / "data.img", is_formatted=False)
    {"package": package, "guide": guide, "upgrade": upgrade, "power": power_cuts.run}[part](work)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
