"""`python -m tests [OPTIONS OF PYTEST]` runs the tests that are not marked `slow`, in a few parallel processes.

pytest-xdist would take an extra minute of CPU time, because each of its workers collects all tests and reports each
result to a controller.
"""

import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

LONGEST = "tests/kit/test_kafka_responses.py"
"""It has a process of its own, or the others would wait for its share."""
NO_TESTS = 5
"""The status of pytest if its options select none of these files' tests."""


def run(files, percentages):
    """Run one pytest process, and keep `percentages[files]` at the progress that it has printed."""
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-m", "not slow", *sys.argv[1:], *files]
    lines = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout:
            lines.append(line)
            if progress := re.search(r"\[ *(\d+)%\]\S*$", line):
                percentages[files] = int(progress[1])
    percentages[files], output = 100, "".join(lines)
    print(f"\n{output}", flush=True)
    return subprocess.CompletedProcess(command, process.returncode, output)


def run_all(shares):
    """Run the shares side by side, and print their progress until all are done."""
    began, percentages = time.monotonic(), dict.fromkeys(shares, 0)
    is_terminal = sys.stdout.isatty()
    with ThreadPoolExecutor(len(shares)) as pool:
        running = [pool.submit(run, files, percentages) for files in shares]
        while wait(running, 1 if is_terminal else 10).not_done:
            percent = sum(len(files) * part for files, part in percentages.items()) // sum(map(len, shares))
            state = f"about {percent} % of the tests are done" if any(percentages.values()) else "collecting the tests"
            print(f"{time.monotonic() - began:3.0f} s: {state:35}", end="\r" if is_terminal else "\n", flush=True)
    return [each.result() for each in running]


def failures(done):
    """Return the lines that name what has failed in one process."""
    if done.returncode in (0, NO_TESTS):
        return []
    without_colors = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)
    summary = without_colors.rpartition(" short test summary info ")[2].splitlines()
    named = [line for line in summary if line.startswith(("FAILED tests", "ERROR tests"))]
    return named or [f"a pytest process exited with status {done.returncode}"]


def main():
    os.chdir(Path(__file__).parents[1])
    files = sorted({path.as_posix() for path in Path("tests").rglob("test_*.py")} - {LONGEST})
    count = min((os.cpu_count() or 1) + 2, 8, len(files))  # more than there are cores, as some tests wait
    shares = [(LONGEST,), *(tuple(files[first::count]) for first in range(count))]
    print(f"running the tests in {len(shares)} processes", flush=True)
    began = time.monotonic()
    results = run_all(shares)
    for done in results:  # the output of later processes has scrolled these away
        for line in failures(done):
            print(line)
    has_passed = {done.returncode for done in results} - {NO_TESTS} == {0}
    print(f"{'all tests passed' if has_passed else 'FAILED: see above'} in {time.monotonic() - began:.0f} s")
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
