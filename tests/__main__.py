"""`python -m tests [OPTIONS OF PYTEST]` runs the tests without the mark `slow`, in a few processes side by side.

pytest-xdist needs a minute of CPU time more: each of its workers collects all tests, and reports each to a controller.
"""

import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

NO_TESTS = 5
"""The status of pytest if its options select none of these files' tests."""


def run(files):
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-m", "not slow", *sys.argv[1:], *files]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout, flush=True)
    return done.returncode


def main():
    os.chdir(Path(__file__).parents[1])
    files = sorted(map(str, Path("tests").rglob("test_*.py")))
    count = min((os.cpu_count() or 1) + 2, 8)  # more than there are cores, as some tests wait
    print(f"running {len(files)} files of tests in {count} processes; each reports when it is done", flush=True)
    began = time.monotonic()
    with ThreadPoolExecutor(count) as pool:
        statuses = set(pool.map(run, (files[first::count] for first in range(count))))
    has_passed = statuses - {NO_TESTS} == {0}
    print(f"{'all tests passed' if has_passed else 'FAILED: see above'} in {time.monotonic() - began:.0f} s")
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
