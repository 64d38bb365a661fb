"""`klamm explore`: searches for an application's bugs by running it with one fault at a time."""

from __future__ import annotations

import argparse
import json
import os
import re
import sys
import warnings
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from klamm.cli import StoreOnce
from klamm.cli.connecting import report
from klamm.explore.options import APPLICATION, VARIABLES, ExploreError, Options
from klamm.system.command_lines import join_command
from klamm.system.durations import DURATIONS, parse_duration_ms
from klamm.system.plain_text import plain

_EPILOG: Final = """\
The command gets the cluster's address in KAFKA_BOOTSTRAP_SERVERS, and in place of {bootstrap_servers}.
With --port, a fault that needs a second and a third broker also uses the next two ports.

Exit status: 0 nothing fails, 1 a finding or gap fails, 2 the application cannot be explored or nothing was judged.
To pass although nothing was judged, accept `untested everything`. After Ctrl-C, the status is 130.

examples:
  klamm explore --seed orders.toml -- python billing.py
  klamm explore --seed orders.toml --replay refused-write:invoices -- python billing.py
  klamm explore --input 'curl -fs -d {item} localhost:{port}/orders' -- python shop.py --port {port}
  klamm explore --config explore.toml --quick"""
_ITEMS_MAX: Final = 1_000_000
"""Each run starts a process for each item, so that this many already take hours."""
_TIMES: Final = {
    "start_timeout": "how long the application may take to start",
    "quiet": "how long it must write nothing to count as at rest",
    "patience": "how long it may make no progress before it counts as stuck",
    "outage": "how long a broker, the replicas or a dependency are down",
}
_REPEATED: Final = (
    "config", "seed", "input", "items", "output", "check", "before", "jobs", "port", "registry", "engine", *_TIMES,
)  # fmt: skip
"""The options with one value that a replay needs too."""
_LISTS: Final = ("service", "dependency", "env", "override", "ignore", "totals", "events", "fail_on")
_INTERRUPTED: Final = 130


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add = parser.add_argument
    defaults = Options._field_defaults
    many: dict[str, Any] = {"action": "append", "default": []}
    add("--config", type=Path, metavar="FILE", help="these options as a TOML file; the command line overrides it")
    add("--quick", action="store_true", help="try only the faults that find the most bugs, and list the others")
    add("--exactly-once", action="store_true", help="also fail for duplicates and for reading aborted records")
    add("--strict", action="store_true", help="also fail for every gap (something not tested) that is not accepted")
    text = "also fail for a verdict such as reordered, blocked or crashed; can be repeated"
    add("--fail-on", **many, metavar="VERDICT", help=text)
    add("--accept", type=Path, metavar="FILE", help="known findings that do not fail, as lines or as a --json file")
    add("--replay", action="append", metavar="FAULT", help="run only this fault, and print its timeline")
    add("--json", type=Path, metavar="FILE", help="write the findings as JSON; their records are not redacted")
    add("--html", type=Path, metavar="FILE", help="write the findings with their diagrams as an HTML page")
    add("--jobs", type=int, metavar="N", help="the number of runs at a time (default: several, if that works)")
    add = parser.add_argument_group("the application").add_argument
    add(
        "--seed",
        action=StoreOnce,
        metavar="FILE",
        help="the topics and input records: TOML, JSON, or lines of 'klamm consume --json'",
    )
    add(
        "--input",
        metavar="COMMAND",
        help="a shell command that sends the item {item}, and fails unless it is acknowledged",
    )
    add("--items", type=int, metavar="N", help=f"the number of items for --input (default: {defaults['items']})")
    add(
        "--output",
        metavar="COMMAND",
        help="a shell command that prints the output that is not in Kafka, one row a line",
    )
    add("--check", metavar="COMMAND", help="a shell command that judges each run")
    add("--before", metavar="COMMAND", help="a shell command to run before each run, for example to clear a database")
    add("--ignore", **many, metavar="TOPIC", help="a topic that is no output; can be repeated")
    add("--totals", **many, metavar="TOPIC", help="an output in which only each key's last value counts")
    add("--events", **many, metavar="TOPIC", help="an output in which each record counts")
    add("--service", **many, metavar="NAME=COMMAND", help="a further service; can be repeated")
    add(
        "--dependency",
        **many,
        metavar="NAME=HOST:PORT",
        help="a server that the application reaches at {NAME}; can be repeated",
    )
    add("--env", **many, metavar="KEY=VALUE", help="a variable for the commands, with placeholders; can be repeated")
    add = parser.add_argument_group("the cluster").add_argument
    add("--port", type=int, help="a fixed port for the broker, if the application cannot take an address")
    text = "run a Schema Registry (default: if the seed has schemas)"
    add("--registry", nargs="?", type=int, const=0, metavar="PORT", help=text)
    add("--override", **many, metavar="KEY=VALUE", help="set a broker setting; can be repeated")
    add("--engine", metavar="NAME", help="klamm, or kafka to confirm a finding on Apache Kafka (default: klamm)")
    add = parser.add_argument_group("timing").add_argument
    add("--budget", metavar="DURATION", help="go on with faults at later requests until this much time has passed")
    for name, text in _TIMES.items():
        add(_option(name), metavar="DURATION", help=f"{text} (default: {defaults[f'{name}_s']:g} s)")
    parser.add_argument("words", nargs="*", metavar="COMMAND", help="the application's command, after -- (no shell)")


def _option(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def run(given: argparse.Namespace) -> int:
    from klamm.explore import html, progress, text
    from klamm.explore.command_search import explore
    from klamm.explore.policy import NOTHING_TESTED, Policy, read_accepted, read_fail_on
    from klamm.explore.summary import has_failed, summarize, way_out, why_untested
    from klamm.system.processes import interrupt_once_on_stop
    from klamm.testing import ClusterError, KlammWarning

    try:
        args = _with_settings_file(given)
        _check_arguments(args)
        _check_result_files(args)
        options = _options(args)
        accepted = read_accepted("--accept", args.accept)
        policy = Policy(accepted, args.exactly_once, args.strict, read_fail_on(args.fail_on))
        options = options._replace(policy=policy)
        replay_of = partial(_replay, given)
        interrupt_once_on_stop()
        warnings.simplefilter("ignore", KlammWarning)  # these warnings concern klamm's own control calls
        with progress.on_standard_error() as display:
            search = explore(options, args.replay or (), text.announcing(display, replay_of))
        summary = summarize(search, replay_of)
        try:
            sys.stdout.write(text.report(summary, has_timelines=bool(args.replay)))
        finally:  # the reader of standard output may be gone
            if args.json:
                args.json.write_text(json.dumps(summary, indent=1) + "\n", encoding="utf-8")
            if args.html:
                args.html.write_text(html.page(summary), encoding="utf-8", errors="backslashreplace")
    except BrokenPipeError:
        raise
    except (ExploreError, ClusterError, ValueError, OSError) as error:
        # An error can quote a command's output, which keeps its lines but must not steer the terminal.
        print("klamm: " + "\n  ".join(map(plain, str(error).splitlines() or [repr(error)])), file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return report("interrupted", _INTERRUPTED)
    if search.is_interrupted:
        return report("interrupted", _INTERRUPTED)
    if has_failed(summary):
        return 1
    if (reason := why_untested(search)) and NOTHING_TESTED not in accepted:
        return report(f"{reason}, so nothing was tested. To pass anyway, --accept the line '{way_out(reason)}'", 2)
    return 0


def _with_settings_file(given: argparse.Namespace) -> argparse.Namespace:
    """Return the arguments together with those of the `--config` file. Raises ValueError."""
    if given.config is None:
        return given
    from klamm.explore.settings_file import read_settings

    arguments, command = read_settings(given.config)
    add_arguments(parser := argparse.ArgumentParser(exit_on_error=False))
    try:
        merged = parser.parse_args(arguments)
    except argparse.ArgumentError as error:
        raise ValueError(f"--config {given.config}: {error}") from None
    merged.words = command
    if given.quick:  # each of these two options overrides the other one in the file
        merged.budget = None
    if given.budget:
        merged.quick = False
    for name, value in vars(given).items():
        if name in _LISTS:
            setattr(merged, name, [*getattr(merged, name), *value])  # all these options share one default list
        elif not (value is None or value is False or value == []):
            setattr(merged, name, value)
    return merged


def _check_arguments(args: argparse.Namespace) -> None:
    if both := set(args.totals).intersection(args.events):
        raise ValueError(f"{min(both)} cannot have both --totals and --events")
    for name in "jobs", "items":
        if (count := getattr(args, name)) is not None and count < 1:
            raise ValueError(f"--{name} must be at least 1, not {count}")
    if (args.items or 0) > _ITEMS_MAX:
        raise ValueError(f"--items must be at most {_ITEMS_MAX}, not {args.items}")
    for name in "input", "output":
        if (line := getattr(args, name)) is not None and not line.strip():
            raise ValueError(f"--{name} needs a command")
    if args.items and not args.input:
        raise ValueError("--items has no effect without --input")
    if args.budget and args.replay and not args.config:
        raise ValueError("--budget has no effect with --replay")
    if args.budget and args.quick:
        raise ValueError("--quick leaves faults out and --budget adds further ones, so pass only one of them")
    if (args.jobs or 1) > 1 and (args.port or args.registry):
        raise ValueError("--jobs cannot be above 1 with a fixed port, because each run has its own cluster")


def _check_result_files(args: argparse.Namespace) -> None:
    for path in filter(None, (args.json, args.html)):
        if path.is_dir() or not os.access(path.parent, os.W_OK):
            raise ValueError(f"cannot write {path}: it is a directory, or its directory is missing or read-only")
        others = args.accept, args.seed, args.config
        if any(other is not None and path.resolve() == Path(other).resolve() for other in others):
            raise ValueError(f"the findings would overwrite {path}; write them to another file")
    is_shared = args.json and args.html and args.json.resolve() == args.html.resolve()
    if is_shared and (args.json.is_file() or not args.json.exists()):  # a device or a pipe takes both
        raise ValueError("--json and --html need different files")


def _options(args: argparse.Namespace) -> Options:
    """Read the seed, and parse the other arguments. Raises ValueError or OSError."""
    from klamm.control.seed import Seed
    from klamm.launch.seed_file import read_seed, refuse_decoded_lines
    from klamm.server.config.broker_config import parse_overrides

    seed = Seed() if args.seed is None else read_seed(args.seed)
    if args.registry is None:
        refuse_decoded_lines(seed, args.seed)
    values: dict[str, Any] = {name: getattr(args, name) for name in ("input", "items", "output", "check", "before")}
    for name in (*_TIMES, "budget"):
        if (given := getattr(args, name)) is not None:
            if not (time_ms := parse_duration_ms(given)):
                raise ValueError(f"{_option(name)} must be above 0: seconds, or {DURATIONS}; not {given!r}")
            values[f"{name}_s"] = time_ms / 1000
    values["stall_s"] = values.get("outage_s")
    services = _services(args)
    return Options(
        services,
        seed,
        **{name: value for name, value in values.items() if value is not None},
        dependencies=_dependencies(args.dependency, services),
        variables=_pairs("--env", args.env, "KEY=VALUE", r"[^=\0]+"),
        directory=args.config and str(args.config.parent),
        jobs=args.jobs,
        port=args.port or 0,
        registry=args.registry or args.registry == 0 or bool(seed.schemas),
        settings=parse_overrides(args.override),
        engine=args.engine or "klamm",
        ignored=args.ignore,
        totals=args.totals,
        events=args.events,
        is_quick=args.quick,
    )


def _pairs(option: str, texts: Sequence[str], form: str, name_pattern: str = r"[A-Za-z][\w-]*") -> dict[str, str]:
    """Parse the values of an option that has the form NAME=VALUE. A later value replaces an earlier one."""
    pairs = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals or not re.fullmatch(name_pattern, name, re.ASCII):
            shown = name.partition(":")[0][:40]  # a password may follow
            raise ValueError(f"{option} must have the form {form}, but begins with {shown!r}")
        pairs[name] = value
    return pairs


def _services(args: argparse.Namespace) -> dict[str, list[str]]:
    from klamm.explore.settings_file import split_command

    services = {APPLICATION: args.words} if args.words else {}
    for name, line in _pairs("--service", args.service, "NAME=COMMAND").items():
        if name in services or not line.strip():
            raise ValueError(f"--service {name} needs a command, and a name that no other service has")
        services[name] = split_command(f"--service {name}", line)
    if not services:
        raise ValueError("give the application's command after --, as in: klamm explore --seed s.toml -- python app.py")
    return services


def _dependencies(texts: Sequence[str], services: dict[str, list[str]]) -> dict[str, tuple[str, int]]:
    dependencies = {}
    for name, address in _pairs("--dependency", texts, "NAME=HOST:PORT").items():
        host, _, port = address.rpartition(":")
        host = host.strip("[]")
        if not re.fullmatch(r"[^/@\s]+", host) or not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65536):
            raise ValueError(f"--dependency {name} needs an address of the form HOST:PORT, such as localhost:5432")
        if name.lower() in ("bootstrap_servers", *VARIABLES) or name in services:
            raise ValueError(f"--dependency {name} needs another name, because {{{name}}} has a meaning already")
        dependencies[name] = host, int(port)
    return dependencies


def _replay(args: argparse.Namespace, fault: str) -> str:
    """Return the command that repeats a fault. It hides secrets, because findings end up in CI's logs."""
    from klamm.proxy.secrets import without_secrets

    words = ["klamm", "explore"]
    for name in _REPEATED:
        if (value := getattr(args, name)) is not None:
            words += [_option(name), str(value)]
    words += [word for name in _LISTS for value in getattr(args, name) for word in (_option(name), value)]
    if args.exactly_once:
        words.append("--exactly-once")
    if args.quick:  # it divides the input in another way
        words.append("--quick")
    words += ["--replay", fault]
    if args.words:
        words += ["--", *args.words]
    return join_command(without_secrets(words))
