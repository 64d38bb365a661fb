"""`python -m compat.recording.release VERSION [STEP]` updates klamm to a Kafka release, or runs one of the steps."""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from pathlib import Path

from compat.recording.release import diff, record, trial, write
from compat.recording.release.corpus import TESTS_DATA

STEPS = ("record", "diff", "write", "try")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m compat.recording.release", description=__doc__)
    parser.add_argument("version", help="a release of Apache Kafka, such as 4.4.0")
    parser.add_argument("step", nargs="?", choices=STEPS, help="only this step (default: all, in this order)")
    parser.add_argument("--out", type=Path, metavar="PATH", help="record: the folder of the corpus; diff: the page")
    parser.add_argument("--since", metavar="VERSION", help="the older release (default: klamm's, or the one before)")
    parser.add_argument("--only", action="append", metavar="PATTERN", help="try: only these cases ('fetch.*')")
    return parser


def _run(step: str, options: argparse.Namespace) -> int:
    if step == "record":
        print(record.run(options.version, options.out))
    elif step == "diff":
        page = diff.run(options.version, options.since)
        if options.out:
            options.out.write_text(page, encoding="utf-8")
        else:
            print(page)
    elif step == "write":
        left = write.run(options.version)
        print("".join(f"- {line}\n" for line in left) or "Nothing is left to do by hand.")
    elif step == "try":
        return trial.run(options.version, options.since or record.before(options.version), options.only or ())
    return 0


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    if not TESTS_DATA.is_dir():
        parser.error("this needs a checkout of klamm, which has tests/data")
    if options.step is None:
        if options.out:
            parser.error("--out needs a step: record or diff")
        # Each step is a process of its own, because `write` changes klamm.
        command = [sys.executable, "-m", "compat.recording.release", *sys.argv[1:]]
        return next(
            (status for step in STEPS if (status := subprocess.run([*command, step], check=False).returncode)), 0
        )
    began = time.monotonic()
    try:
        return _run(options.step, options)
    except RuntimeError as error:
        print(f"compat.recording.release {options.step}: {error}", file=sys.stderr)
    except subprocess.TimeoutExpired as error:
        print(
            f"compat.recording.release {options.step}: {error.cmd[0]} took longer than {error.timeout:.0f} s",
            file=sys.stderr,
        )
    finally:
        print(f"{options.step}: {time.monotonic() - began:.0f} s", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
