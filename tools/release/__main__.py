"""Prints the platform table of tools/release/README.md, and fails if a cell is below its level.

python -m tools.release
"""

from __future__ import annotations

import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from tools.release import installed_broker
from tools.release.platforms import Platform
from tools.release.programs import Failed, uv
from tools.release.pythons import VERSIONS, NoPython, python
from tools.release.wheels import build_all

OPTIONAL = ("lz4", "zstandard", "crc32c", "uvloop")


def cell(platform: Platform, version: str, wheel: Path, work: Path) -> tuple[str, bool]:
    """(the level that was reached with the libraries that are left out, whether this machine could reach no higher)."""
    target = ("--python-platform", platform.uv_name, "--python-version", version)
    level, note = "none", ""
    try:
        # pip takes the newest version even if it has no wheel. So wheels are only required after the choice.
        pins = uv("pip", "compile", "-", *target, "--no-header", "--no-annotate", text=str(wheel))
        uv("pip", "compile", "-", *target, "--only-binary", ":all:", text=pins)
        names = {line.partition("==")[0] for line in pins.splitlines()}
        level, note = "resolved", ", ".join(name for name in OPTIONAL if name not in names)
        uv("pip", "install", "-r", "-", *target, "--only-binary", ":all:", "--target", work / "packages", text=pins)
        level = "installed"
        klamm = (*python(platform, version).command, "-S", "-m", "klamm")
        with installed_broker.broker(klamm, work / "broker", env={"PYTHONPATH": str(work / "packages")}) as ready:
            installed_broker.send_all_compressions({"bootstrap.servers": ready["bootstrap_servers"]})
        level, is_best = "**run**", True
    except NoPython as reason:
        print(f"{platform}, Python {version} is not run: {reason}", file=sys.stderr)
        is_best = True
    except Exception:
        print(f"{platform}, Python {version} FAILED:\n{traceback.format_exc()}", file=sys.stderr)
        is_best = False
    return f"{level} (no {note})" if note else level, is_best


def main() -> int:
    rows, has_passed = [["platform", "wheel", *VERSIONS], ["---"] * (2 + len(VERSIONS))], True
    with tempfile.TemporaryDirectory() as name:
        work = Path(name, "cell")
        for platform, wheel in build_all(Path(name)).items():
            rows.append([str(platform), "pure" if wheel.stem.endswith("-any") else "native"])
            for version in VERSIONS:
                text, is_best = cell(platform, version, wheel, work)
                shutil.rmtree(work, ignore_errors=True)
                rows[-1].append(text)
                has_passed &= is_best
    print("", *(f"| {' | '.join(row)} |" for row in rows), sep="\n")
    return 0 if has_passed else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failed as error:
        sys.exit(str(error))
