"""Finds test files, and uses their recorded times to choose the quick ones and to divide them among processes.

Nothing is imported for that, because importing all tests takes a minute.
"""

from pathlib import Path

from tests.times import Cost

QUICK_MAX_CPU_S = 0.6
QUICK_MAX_WALL_S = 2.5
"""With these limits, `make test` takes at most 90 s on two slow cores. A file may wait for longer than it computes."""
ALWAYS_QUICK = ("tests/test_readme.py",)
"""It uses each main feature once, which is what a newcomer wants to know."""
UNRECORDED = Cost(wall_s=1.0)
"""A file without a recorded time is quick, so that `make test` runs a new test at once and shows its cost."""
LAST_ROUND_S = 25
"""A share of this length is not divided further, because each process spends seconds on its imports."""
_BUILD_FOLDERS = {"node_modules", "target", "build"}


def files_in(*paths):
    """Return the test files among the paths and below them, relative to the repository's root."""
    found = set()
    for path in map(Path, paths):
        for file in path.rglob("*.py") if path.is_dir() else [path]:
            is_test = file.match("test_*.py") or file.match("*_test.py")  # as pytest decides
            is_foreign = any(part in _BUILD_FOLDERS or part.startswith(".") for part in file.parts)
            if is_test and not is_foreign:
                found.add(file.as_posix())
    return sorted(found)


def is_quick(file, costs):
    cost = costs.get(file, UNRECORDED)
    is_cheap = round(cost.cpu_s, 1) <= QUICK_MAX_CPU_S and round(cost.wall_s, 1) <= QUICK_MAX_WALL_S
    return is_cheap or file in ALWAYS_QUICK


def shares_of(files, costs, workers):
    """Divide the files into shares, each for one pytest process, in the order in which they start.

    Each round has a share for each worker, and takes the longest files until it has two thirds of the remaining time.
    So the shares get shorter, and all workers end at about the same time even if the recorded times are inaccurate.
    """
    times_s = {file: costs.get(file, UNRECORDED).wall_s for file in files}
    left = sorted(files, key=times_s.get)
    shares = []
    while left:
        left_s = sum(times_s[file] for file in left)
        is_last = left_s <= workers * LAST_ROUND_S
        taken = []
        taken_s = 0.0
        while left and (is_last or taken_s < left_s * 2 / 3):
            taken.append(left.pop())
            taken_s += times_s[taken[-1]]
        shares += _balanced(taken, times_s, workers)
    return shares


def _balanced(longest_first, times_s, count):
    """Add each file to the share that is shortest so far."""
    shares = [[] for _ in range(count)]
    for file in longest_first:
        # Many files are recorded with 0.0 s. The number of files spreads those too.
        shortest = min(shares, key=lambda share: (sum(times_s[each] for each in share), len(share)))
        shortest.append(file)
    return [tuple(sorted(share)) for share in shares if share]
