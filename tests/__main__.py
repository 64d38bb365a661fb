"""`python -m tests [OPTIONS] [OPTIONS OF PYTEST]` runs test files in parallel, balanced by their recorded times.

With `--ci --landing`, it selects the tests that `.ci/run` runs. With `--soak`, it adds the soak tests.
"""

import argparse
import itertools
import os
import sys
from pathlib import Path

import pytest

from tests import times
from tests.parallel import PASSED, run_files
from tests.tiers import files_in, is_quick

ROOT = Path(__file__).resolve().parents[1]
OPTIONS_FOR_RECORDING = {"--many-descriptors", "--ci", "--landing"}
"""Another option, such as `-k`, could leave tests out. Their file would then be recorded as too cheap."""


def path_in_checkout(text):
    path = Path(text).resolve()
    if not path.is_relative_to(ROOT) or not path.exists():
        raise argparse.ArgumentTypeError(f"{text} is not a file or folder of the checkout; -k selects single tests")
    return path.relative_to(ROOT)


def bare_paths(options):
    """Return the options that name tests. Every pytest process would run those, in addition to its share."""
    takes_a_path = ("--ignore", "--ignore-glob", "--deselect", "-k")
    return [
        option
        for previous, option in itertools.pairwise(["", *options])
        if previous not in takes_a_path and files_in(option.partition("::")[0])
    ]


def main():
    parser = argparse.ArgumentParser(prog="python -m tests", description=__doc__, allow_abbrev=False)
    paths = {"type": path_in_checkout, "action": "append", "default": [], "metavar": "PATH"}
    parser.add_argument("--tier", choices=("quick", "slow", "all"), default="all", help="default: all")
    parser.add_argument("--in", dest="paths", **paths, help="a folder or test file; repeatable (default: tests)")
    parser.add_argument("--without", **paths, help="a folder or test file to leave out; repeatable")
    parser.add_argument("--record", action="store_true", help="write the times of these files to .ci/times.tsv")
    parser.add_argument("--failures", type=os.path.abspath, metavar="FILE", help="append the failed tests' names")
    arguments, options = parser.parse_known_args()
    options = [option for option in options if option not in ("-q", "--quiet")]  # a second -q would omit the summary
    if arguments.record and (others := set(options) - OPTIONS_FOR_RECORDING):
        parser.error(f"--record measures whole files, so it cannot be combined with {' '.join(sorted(others))}")
    if any(option.startswith("--times") for option in options):
        parser.error("each process needs --times for itself; use --record to keep the times")
    if named := bare_paths(options):
        print(f"warning: each process gets {named[0]} besides its own files; --in selects files", file=sys.stderr)
    if arguments.record:
        options.append("--ci")  # a skipped test fails then, so its file is not recorded as too cheap
    os.chdir(ROOT)
    files = sorted(set(files_in(*arguments.paths or ["tests"])) - set(files_in(*arguments.without)))
    if arguments.tier != "all":
        costs = times.by_file(times.read(times.RECORDED))
        files = [file for file in files if is_quick(file, costs) == (arguments.tier == "quick")]
    verdict = run_files(files, options, records_times=arguments.record, failures_file=arguments.failures)
    if arguments.tier == "quick":
        print("These were the quick tests. `make test-all` runs the rest too.")
    return 0 if verdict == PASSED else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except pytest.UsageError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("the tests were interrupted")
