"""Check that the checkout has each entry of klamm's recorded public surface, and that nothing public is unrecorded.

    python -m compat.features.earlier_releases.surface                       # for CI
    python -m compat.features.earlier_releases.surface --record              # add what is new to recorded.txt
    python -m compat.features.earlier_releases.surface --release 9b5eb930    # also check against that release's surface

The exit status is 1 if an entry is gone, incompatible or not recorded, and 2 if the check cannot run.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from compat.features.earlier_releases import trees
from compat.features.earlier_releases.surface import entries
from compat.features.earlier_releases.surface.entries import Surface
from compat.features.earlier_releases.surface.reading import RECORDED, read_release, read_tree
from compat.harness.kafka_jars import ROOT

_WAY_OUT: Final = f"""\
Restore each old form, and put the new one beside it:
- If a new option has made an abbreviation ambiguous, call `keep_abbreviations` from klamm.cli.
- Give a new parameter a default, and put it last. In Java, add an overload, and in Go a function or an option's field.
- If a module has been renamed, pass its old name to `logging.getLogger`.
Only if no release has an entry, remove it from {RECORDED.relative_to(ROOT)} by hand."""


def check(recorded: Surface, current: Surface, path: Path, *, records: bool) -> bool:
    """Print the differences, and return whether the check has passed. With `records`, write the additions to `path`."""
    if broken := entries.breaks(recorded, current):
        print(*(f"break: {each}" for each in broken), _WAY_OUT, sep="\n")
        if records:
            print("Nothing was recorded.")
        return False
    added = entries.additions(entries.parse(path.read_text("utf-8")), current)
    for line in added:
        print(f"{'recorded' if records else 'not recorded'}: {line}")
    if records:
        path.write_text(entries.render(entries.merged(recorded, current)), "utf-8")
    elif added:
        print(f"If these are meant to be public, run `python -m {__package__} --record`.")
        return False
    counts = Counter(subject.split()[0] for subject in current)
    print(f"All {len(current)} entries hold:", ", ".join(f"{count} {kind}" for kind, count in sorted(counts.items())))
    return True


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", action="store_true", help="add the new entries, unless a recorded one is broken")
    parser.add_argument("--release", metavar="COMMIT", help="also require the entries of this commit")
    args = parser.parse_args(arguments)
    try:
        recorded = entries.parse(RECORDED.read_text("utf-8"))
        if args.release:
            release = read_release(args.release)
            for probe, output in release.failures.items():
                cause = output.strip().rpartition("\n")[2]
                print(f"not checked: the {probe} of {args.release} cannot be read: {cause}")
            recorded = entries.merged(recorded, release.surface)
        current = read_tree(ROOT, recorded)
        if current.failures:
            raise ChildProcessError(
                "\n".join(f"probes/{name}.py has failed:\n{text}" for name, text in current.failures.items())
            )
        return 0 if check(recorded, current.surface, RECORDED, records=args.record) else 1
    except (trees.MissingCommit, OSError, ValueError, subprocess.TimeoutExpired) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
