"""The `klamm` command: it parses arguments and prints results, and other packages do the work.

Begin with `main.py`. `start.py` runs brokers; `commands/` and `kafka_tools/` talk to a running cluster.
"""

import argparse


class StoreOnce(argparse.Action):
    """Stores an option's value, and refuses a second one. Use it if users may expect the values to add up."""

    def __call__(self, parser: object, args: argparse.Namespace, values: object, option: str | None = None) -> None:
        if (earlier := getattr(args, self.dest)) and earlier != values:
            raise argparse.ArgumentError(self, f"can be given only once, so {earlier!r} would be ignored")
        setattr(args, self.dest, values)
