"""The platforms that klamm supports, and those among them that have an archive."""

from __future__ import annotations

import platform as machine
import sys
from typing import Final, NamedTuple


class Platform(NamedTuple):
    system: str
    processor: str
    tag: str
    """The tag of its native wheel."""
    uv_name: str
    zig_name: str

    def __str__(self) -> str:
        return f"{self.system}, {self.processor}"


GLIBC, MUSL, MACOS, WINDOWS = "Linux with glibc", "Linux with musl", "macOS", "Windows"
X86, ARM = "x86-64", "arm64"
PLATFORMS: Final = (
    Platform(GLIBC, X86, "manylinux_2_17_x86_64", "x86_64-manylinux_2_28", "x86_64-linux-gnu"),
    Platform(GLIBC, ARM, "manylinux_2_17_aarch64", "aarch64-manylinux_2_28", "aarch64-linux-gnu"),
    Platform(MUSL, X86, "musllinux_1_2_x86_64", "x86_64-unknown-linux-musl", "x86_64-linux-musl"),
    Platform(MUSL, ARM, "musllinux_1_2_aarch64", "aarch64-unknown-linux-musl", "aarch64-linux-musl"),
    Platform(MACOS, X86, "macosx_11_0_x86_64", "x86_64-apple-darwin", "x86_64-macos.11.0"),
    Platform(MACOS, ARM, "macosx_11_0_arm64", "aarch64-apple-darwin", "aarch64-macos.11.0"),
    Platform(WINDOWS, X86, "win_amd64", "x86_64-pc-windows-msvc", "x86_64-windows-gnu"),
    Platform(WINDOWS, ARM, "win_arm64", "aarch64-pc-windows-msvc", "aarch64-windows-gnu"),
)
_BY_NAME: Final = {(each.system, each.processor): each for each in PLATFORMS}
TARGETS: Final = {
    "linux-x86_64": (_BY_NAME[GLIBC, X86], "linux-64"),
    "linux-arm64": (_BY_NAME[GLIBC, ARM], "linux-aarch64"),
    "macos-x86_64": (_BY_NAME[MACOS, X86], "osx-64"),
    "macos-arm64": (_BY_NAME[MACOS, ARM], "osx-arm64"),
    "windows-x86_64": (_BY_NAME[WINDOWS, X86], "win-64"),
}
"""An archive's name -> its platform, and conda-forge's name for that platform. conda-forge has no Python for musl."""


def this_platform() -> tuple[str, str]:
    """Return this machine's system and processor."""
    linux = GLIBC if machine.libc_ver()[0] == "glibc" else MUSL
    system = {"darwin": MACOS, "win32": WINDOWS, "linux": linux}.get(sys.platform, sys.platform)
    processor = machine.machine().lower()
    return system, {"x86_64": X86, "amd64": X86, "aarch64": ARM, "arm64": ARM}.get(processor, processor)


def this_target() -> str | None:
    """Return the name of this machine's archive, or None if there is none."""
    return next((name for name, (one, _) in TARGETS.items() if (one.system, one.processor) == this_platform()), None)
