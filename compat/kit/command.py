"""`klamm compat run` sends the same requests to two servers, and prints a score card of how many responses are equal.

The exit status is 0 if every difference is known and every allow-listed client test passed, 1 otherwise, and 2 if the
run could not take place. Error message texts are counted separately, and affect the status only for klamm.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import signal
import ssl
import sys
import time
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from compat.clients.suites import Suite, all_suites
from compat.harness import providers
from compat.harness.access import MECHANISMS, Access
from compat.harness.external import DISPOSABLE_HELP, ExternalTarget, interrupt_on_signals
from compat.harness.kafka_jars import MissingTool
from compat.kit import html, pairs, suite_runs, text
from compat.kit.coverage import Errors, coverage
from compat.kit.differential.card import Card
from compat.kit.differential.cases import SPECIAL, CaseFunction, all_cases
from compat.kit.differential.drawing import NAMES
from compat.kit.differential.known import KNOWN
from compat.kit.random_search import search
from compat.kit.running import run_case
from klamm.system.text_files import decode_text

SLOW = (
    "live_configs.*", "random_requests.*", "feature_levels.*",
    "configs.incremental_topic", "configs.incremental_broker", "configs.alter_configs",
    "subscriptions.unreadable_subscriptions", "sessions.two-members",
)  # fmt: skip
"""Cases that `--short` leaves out, besides those that need a second pair of brokers."""
SHORT_S = 45.0
"""No case of `--short` begins later than that after the servers are ready."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """The options of `klamm compat run`."""
    names = ", ".join(providers.names())
    parser.add_argument("--target", default="klamm", metavar="NAME", help=f"what is tried: {names} (default: klamm)")
    parser.add_argument(
        "--against", default="kafka", metavar="NAME", help="what it is held to (default: kafka, the newest release)"
    )
    parser.add_argument(
        "--bootstrap",
        metavar="HOST:PORT",
        help="test a running server; the run changes only what has its prefix",
    )
    parser.add_argument("--disposable", action="store_true", help=DISPOSABLE_HELP)
    parser.add_argument("--provider", choices=providers.PROVIDERS, default="auto", help="where Kafka comes from")
    parser.add_argument("--short", action="store_true", help="lowest and highest versions only; about a minute")
    parser.add_argument("--only", action="append", metavar="PATTERN", help="only these cases and suites ('fetch.*')")
    parser.add_argument("--no-suites", action="store_true", help="leave the client suites out")
    parser.add_argument(
        "--random",
        type=int,
        default=0,
        metavar="N",
        help="N random requests for each API version more (of all APIs, "
        "or of those that --only names as 'random_requests.Fetch')",
    )
    parser.add_argument("--seed", type=int, default=0, help="the seed of --random")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the score card there, as JSON")
    parser.add_argument("--html", type=Path, metavar="FILE", help="write it there as one page of HTML")
    parser.add_argument("--resume", action="store_true", help="go on where the run that wrote the --json file ended")
    parser.add_argument("--list", action="store_true", help="name the cases and suites, and run nothing")
    access = parser.add_argument_group("credentials for --bootstrap")
    access.add_argument("--tls", action="store_true", help="encrypt; the server's certificate is checked")
    access.add_argument("--tls-ca", metavar="FILE", help="the authority that signed it (PEM)")
    access.add_argument("--tls-cert", metavar="FILE", help="our own certificate and its key (PEM)")
    access.add_argument("--sasl", choices=MECHANISMS, help="authenticate by this mechanism")
    access.add_argument("--user", default="", help="the user's name")
    access.add_argument("--password-file", type=Path, metavar="FILE", help="a file with the password")


def run(options: argparse.Namespace) -> int:
    """Run what was asked for; gives the exit status."""
    cases, suites = _chosen(options)
    if options.list:
        sys.stdout.writelines(f"{name}\n" for name in (*cases, *(f"suite {suite.name}" for suite in suites)))
        return 0
    if options.resume and not options.json:
        sys.stderr.write("klamm compat: --resume needs the --json FILE of the run that ended early\n")
        return 2
    if not cases and not suites and not options.random:
        sys.stderr.write("klamm compat: no case and no suite is called so; --list names them\n")
        return 2
    for path in filter(None, (options.json, options.html)):
        if path.is_dir() or not os.access(path.parent, os.W_OK):
            sys.stderr.write(f"klamm compat: cannot write {path}\n")
            return 2
    interrupt_on_signals()
    try:
        report = _report(options, _wanted(options), cases, suites)
    except (MissingTool, ValueError, RuntimeError, OSError) as error:
        if isinstance(error.__context__, RuntimeError) and error.__cause__ is None:  # the cleanup has failed too
            sys.stderr.write(f"klamm compat: {error.__context__}\n")
        sys.stderr.write(f"klamm compat: {error}\n")
        return 2
    except KeyboardInterrupt as interrupt:
        sys.stderr.write("klamm compat: interrupted\n")
        return 128 + int(interrupt.args[0] if interrupt.args else signal.SIGINT)
    _save(options, report)
    if options.html:
        options.html.write_text(html.page(report))
    sys.stdout.write(text.table(report))
    other_texts = _is_ours(report["target"], report["against"]) and report.get("texts", {}).get("unexplained")
    lost = any(suite["lost"] for suite in report["suites"])
    if report["unexplained"] or report["broken"] or other_texts or lost:
        return 1
    if not report["answers"] and not any(suite.get("target", {}).get("passed") for suite in report["suites"]):
        sys.stderr.write("klamm compat: nothing was compared, because every case and suite was skipped\n")
        return 2
    return 0


def _is_ours(target: str, against: str) -> bool:
    return target == "klamm" and against.startswith("kafka")


def _chosen(options: argparse.Namespace) -> tuple[dict[str, CaseFunction], list[Suite]]:
    def named(name: str) -> bool:
        return any(fnmatchcase(name, pattern) or pattern in name for pattern in options.only)

    cases, suites = all_cases(), [] if options.no_suites else all_suites()
    if options.only:
        return {name: case for name, case in cases.items() if named(name)}, [s for s in suites if named(s.name)]
    if options.short:
        left_out = {name for name in cases if name in SPECIAL or any(fnmatchcase(name, slow) for slow in SLOW)}
        return {k: v for k, v in cases.items() if k not in left_out}, [s for s in suites if s.is_short]
    return cases, suites


def _random_apis(options: argparse.Namespace) -> list[str]:
    """Those whose cases of random requests --only names; all if it names none."""
    patterns = options.only or ()
    return [api for api in NAMES if any(fnmatchcase(f"random_requests.{api}", p) for p in patterns)] or list(NAMES)


def _wanted(options: argparse.Namespace) -> pairs.PairSpec:
    tls = None
    if options.tls or options.tls_ca or options.tls_cert:
        tls = ssl.create_default_context(cafile=options.tls_ca)
        if options.tls_cert:
            tls.load_cert_chain(options.tls_cert)
    password = decode_text(options.password_file.read_bytes()).strip() if options.password_file else ""
    if (options.user or options.password_file) and not options.sasl:
        raise ValueError("--user and --password-file require --sasl")
    access = Access(tls, options.sasl or "", options.user, password)
    if options.bootstrap and ":" not in options.bootstrap:
        raise ValueError(f"--bootstrap {options.bootstrap} must have the form HOST:PORT")
    left = options.bootstrap or options.target
    wanted = pairs.PairSpec(left, options.against, options.provider, access, options.disposable)
    if options.disposable and not wanted.has_address:
        raise ValueError("--disposable requires --bootstrap")
    return wanted


def _save(options: argparse.Namespace, report: Mapping[str, Any]) -> None:
    if options.json:
        text_of = json.dumps(report, indent=1) + "\n"
        beside = options.json.with_name(f".{options.json.name}.{os.getpid()}.new")
        beside.write_text(text_of)
        beside.replace(options.json)


def _report(
    options: argparse.Namespace, wanted: pairs.PairSpec, cases: Mapping[str, CaseFunction], suites: Sequence[Suite]
) -> dict[str, Any]:
    """The card. It is written to the --json file as it grows, with `unfinished`, until a run has come to its end."""
    report: dict[str, Any] = {"target": wanted.left, "against": wanted.right, "short": options.short}
    report["is_part"] = bool(options.only)
    before = _unfinished(options, report)
    if before:
        report = before
    else:
        report |= _cases_report(options, wanted, cases) | {"suites": []}
        _save(options, report | {"unfinished": True})

    def save(rows: list[suite_runs.Row]) -> None:
        _save(options, report | {"suites": rows, "unfinished": True})

    report["suites"] = suite_runs.run(wanted, suites, _note, report["suites"], save)
    report.pop("unfinished", None)
    _note("")
    return report


def _unfinished(options: argparse.Namespace, same: Mapping[str, Any]) -> dict[str, Any]:
    """The card of a run that ended before its end, if it was the same run; {} if there is none."""
    if not options.resume or not options.json.exists():
        return {}
    found: dict[str, Any] = json.loads(options.json.read_text())
    is_same = all(found.get(name) == value for name, value in same.items())
    if not is_same:
        raise ValueError(f"{options.json} is the card of another run; leave --resume out to begin anew")
    return found


def _cases_report(
    options: argparse.Namespace, wanted: pairs.PairSpec, cases: Mapping[str, CaseFunction]
) -> dict[str, Any]:
    """The part of the card that has no client suites."""
    card = Card(KNOWN if _is_ours(wanted.left, wanted.right) else ())
    errors = Errors()
    broken: dict[str, str] = {}
    report: dict[str, Any] = {}
    usual = {name: case for name, case in cases.items() if name not in SPECIAL}
    # What may bring a server down comes last.
    usual = dict(sorted(usual.items(), key=lambda item: item[0].startswith("odd_frames.")))
    if usual or options.random:
        with pairs.running(wanted, ends=broken) as pair:
            report |= {"target_name": pair.left.name, "against_name": pair.right.name}
            if prefix := pair.plan().prefix:
                report["prefix"] = prefix
                _note(f"the cases change only what begins with {prefix}, and remove it at the end\n")
            _run_cases(pair, usual, card, errors, broken, options.short)
            if options.random:
                report["random"] = search(pair, card, options.random, options.seed, _note, _random_apis(options))
            report |= coverage(pair, card)
    for kind, settings in pairs.KINDS.items():
        special = {name: case for name, case in cases.items() if SPECIAL.get(name) == kind}
        if special and wanted.has_address:
            for name in special:
                card.add(name, [], [], "it takes a broker with settings of its own")
        elif special:
            with pairs.running(wanted, settings, broken) as pair:
                _run_cases(pair, special, card, errors, broken, options.short)
    return report | {
        **card.as_json(),
        "errors": errors.as_json(),
        "broken": broken,
        "left_out": len(cases) - card.cases,
    }


def _run_cases(
    pair: pairs.Pair,
    cases: Mapping[str, CaseFunction],
    card: Card,
    errors: Errors,
    broken: dict[str, str],
    is_short: bool,
) -> None:
    """Run the cases on a pair that has started. With `is_short`, leave out those that would begin after SHORT_S."""
    deadline = time.monotonic() + SHORT_S if is_short else math.inf
    plan = pair.plan(is_short=is_short)
    for number, (name, case) in enumerate(cases.items(), 1):
        if time.monotonic() > deadline:
            break
        _note(f"{number}/{len(cases)} {name}")
        ran = run_case(pair, name, case, plan)
        card.add(name, ran.left, ran.differences, ran.cut, ran.skipped)
        card.texts.add(name, ran.left, ran.right)
        errors.add(ran.right)
        if ran.broken:
            broken[name] = ran.broken
        if isinstance(pair.left, ExternalTarget) and not pair.left.is_there():
            broken[name] = f"{pair.left.name} was gone after this case; the rest was not asked"
            break


def _note(what: str) -> None:
    """What is being done, in one line that the next one takes the place of; lines with an end stay."""
    if sys.stderr.isatty():
        sys.stderr.write(f"\r\x1b[K{what}")
    elif what.endswith("\n"):
        sys.stderr.write(what)
    sys.stderr.flush()
