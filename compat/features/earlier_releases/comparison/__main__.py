"""Compare what users see in this checkout and in the newest release.

    python -m compat.features.earlier_releases.comparison                      # for CI
    python -m compat.features.earlier_releases.comparison --seeds 20 --verbose
    python -m compat.features.earlier_releases.comparison --release 9b5eb930 --new ecc54f78

It compares the results of filters, `where`, `produce` and `decode`, and the commands' JSON output. A difference is an
addition, a corrected result, or else a break. The exit status is 1 if there is a break or a stale entry in
accepted.toml, and 2 if the comparison cannot run.
"""

from __future__ import annotations

import argparse
import json
import os
import pickle
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from compat.features.earlier_releases import RELEASES, trees
from compat.features.earlier_releases.comparison import generating
from compat.features.earlier_releases.comparison.differences import BREAK, KINDS, Difference, compare, read_accepted
from compat.features.earlier_releases.comparison.probes import Inputs
from compat.harness.kafka_jars import ROOT

_ACCEPTED: Final = Path(__file__).with_name("accepted.toml")
_TIMEOUT_S: Final = 1800
_LEFT_OUT: Final = """\
Not compared: the wording of messages, the options' defaults, and a hand-over beyond its dry run.
Options and their abbreviations are checked by compat.features.earlier_releases.surface.
Only the exit status and the fields' types are compared for explore, proxy, compat run, restart and hand-over."""


def results_of(commit: str | None, inputs: Inputs, folder: Path) -> dict[str, Any]:
    """Run the probes on a commit, or on the checkout for None. `folder` must not exist. Raises ChildProcessError."""
    folder.mkdir()
    tree = ROOT
    if commit is not None:
        tree = folder / "tree"
        trees.extract_code(commit, tree)
    # The probes import that version's klamm, but the checkout's compat.
    library = folder / "library"
    library.mkdir()
    (library / "klamm").symlink_to(tree / "klamm")
    (folder / "inputs.pickle").write_bytes(pickle.dumps(inputs))
    work = folder / "work"
    work.mkdir()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("KLAMM_")}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    # With a zone other than UTC, a time without a zone shows how it was read.
    environment |= {"PYTHONPATH": f"{library}{os.pathsep}{ROOT}", "TZ": "EAST-2", "no_proxy": "*"}
    paths = [tree, folder / "inputs.pickle", folder / "results.json"]
    command = [sys.executable, "-m", f"{__package__}.probes", *map(str, paths)]
    done = subprocess.run(
        command, cwd=work, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S
    )
    if done.returncode != 0:
        output = done.stderr.decode(errors="replace")[-4000:]
        raise ChildProcessError(f"the probes have failed on {commit or 'the checkout'}:\n{output}")
    results: dict[str, Any] = json.loads((folder / "results.json").read_text("utf-8"))
    return results


def _print_report(results: Mapping[str, Any], differences: Sequence[Difference], *, is_verbose: bool) -> None:
    for difference in differences:
        if is_verbose or difference.kind == BREAK:
            print(f"{difference.kind}: {difference.text}")
    for subject, count in Counter(case.split()[0] for case in results).items():
        kinds = Counter(each.kind for each in differences if each.case.split()[0] == subject)
        print(f"{subject}: {count} cases; " + ", ".join(f"{kind}: {kinds[kind]}" for kind in KINDS))
    print(_LEFT_OUT)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", default=RELEASES[0], metavar="COMMIT", help=f"default: {RELEASES[0]}")
    parser.add_argument("--new", metavar="COMMIT", help="compare this commit with the release, not the checkout")
    parser.add_argument("--seeds", type=int, default=1, metavar="N", help="generate N times as many inputs")
    parser.add_argument("--verbose", action="store_true", help="also print the additions and the corrected results")
    args = parser.parse_args(arguments)
    if args.seeds < 1:
        parser.error("--seeds must be at least 1")
    try:
        accepted = read_accepted(_ACCEPTED.read_text("utf-8"), RELEASES[0])
        inputs, judges = generating.generate(args.seeds)
        with tempfile.TemporaryDirectory(prefix="klamm-comparison-") as folder, ThreadPoolExecutor() as pool:
            old_run = pool.submit(results_of, args.release, inputs, Path(folder, "old"))
            new_run = pool.submit(results_of, args.new, inputs, Path(folder, "new"))
            old, new = old_run.result(), new_run.result()
    except (trees.MissingCommit, OSError, ValueError, subprocess.TimeoutExpired) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    is_listed_pair = args.release == RELEASES[0] and args.new is None
    differences, stale = compare(old, new, judges, accepted if is_listed_pair else [])
    print(f"{args.release} -> {args.new or 'the checkout'}")
    _print_report(old, differences, is_verbose=args.verbose)
    for pattern in stale:
        print(f"no difference matches this line of {_ACCEPTED.name}, so remove it: {pattern}")
    if breaks := sum(each.kind == BREAK for each in differences):
        print(f"Breaks: {breaks}. Restore each result.")
        print(f"If the release's result was wrong, say why in {_ACCEPTED.relative_to(ROOT)}.")
    return 1 if breaks or stale else 0


if __name__ == "__main__":
    sys.exit(main())
