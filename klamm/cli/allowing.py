"""The option --allow, which is the way out of every refusal that rests on a finding."""

from __future__ import annotations

import argparse

from klamm.findings import Allowed, Kind, parse_kinds


def add_allow_argument(parser: argparse.ArgumentParser, *kinds: Kind) -> None:
    """Add --allow for the kinds that this command can find. `args.allow` is then an `Allowed`."""

    class Allow(argparse.Action):
        def __call__(self, _: object, args: argparse.Namespace, values: object, option: str | None = None) -> None:
            try:
                args.allow = Allowed(args.allow.kinds | parse_kinds([str(values)], kinds))
            except ValueError as error:
                raise argparse.ArgumentError(self, str(error)) from None

    parser.set_defaults(possible_kinds=kinds)
    names = ", ".join(map(str, kinds))
    parser.add_argument(
        "--allow",
        action=Allow,
        default=Allowed(),
        metavar="KIND",
        help=f"go on in spite of a finding of a kind: {names}",
    )
