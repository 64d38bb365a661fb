"""The `klamm` command: it parses arguments and prints results, and other packages do the work.

Begin with `main.py`. `start.py` runs brokers; `commands/` and `kafka_tools/` talk to a running cluster.
"""

import argparse
import sys


class StoreLast(argparse.Action):
    """Stores an option's value, and warns if that replaces an earlier one. Use it if users expect values to add up."""

    def __call__(self, parser: object, args: argparse.Namespace, values: object, option: str | None = None) -> None:
        if earlier := getattr(args, self.dest):
            print(f"klamm: only the last {option} counts, so {earlier!r} is ignored", file=sys.stderr)
        setattr(args, self.dest, values)
