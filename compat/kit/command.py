"""`klamm compat run` compares a server's responses with a reference's, and checks its guarantees under load.

The exit status is 1 for an undocumented difference, a broken guarantee, or a failure of a client library or of a client
test that is expected to pass. With `--baseline`, it is 1 only if something has got worse. It is 2 if the run could not
take place.

Differently worded error messages are counted separately, and affect the status only when klamm is tested.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import ssl
import sys
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import cast

from compat.clients.suites import Suite, all_suites
from compat.harness import providers
from compat.harness.access import MECHANISMS, Access
from compat.harness.external import DISPOSABLE_HELP, ExternalTarget, interrupt_on_signals
from compat.harness.kafka_jars import MissingTool
from compat.kit import baseline, exchange, html, junit, library_runs, pairs, suite_runs, text
from compat.kit.case_loop import CaseLoop, RandomRequests, is_klamm_against_kafka
from compat.kit.differential.cases import SPECIAL, CaseFunction, all_cases
from compat.kit.differential.drawing import NAMES
from compat.kit.differential.plan import TIMEOUT_S
from compat.kit.differential.recorded import RECORDED
from compat.kit.findings.causes import OUTAGE
from compat.kit.findings.sentences import one_line
from compat.kit.report import Options, Report, SuiteRow
from compat.kit.workload import results as workload
from compat.kit.workload.checks import CHECKS
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.release import KAFKA_VERSION
from klamm.system.command_lines import join_command
from klamm.system.nesting import parse_json
from klamm.system.text_files import check_size, decode_text, read_limited

LEFT_OUT_OF_SHORT = (
    "live_configs.*", "random_requests.*", "feature_levels.*", "configs.incremental_topic",
    "configs.incremental_broker", "configs.alter_configs", "subscriptions.unreadable_subscriptions",
    "sessions.two-members",
)  # fmt: skip
"""The slow cases, which `--short` skips. It also skips the cases that need a broker with special settings."""
QUICK = (
    "everyday.*", "api_versions.*", "produce.success", "produce.acks", "produce.bad_records", "produce.idempotence",
    "produce.sizes", "produce.timestamps", "produce.compacted", "produce.several_codecs_read_back", "fetch.offsets",
    "fetch.wrong_places", "fetch.sessions", "fetch.waits_for_records", "list_offsets.timestamps", "metadata.by_name",
    "metadata.everything", "metadata.describe_cluster", "groups.static_members", "groups.unknown_groups",
    "offsets.commit_and_fetch", "offsets.wrong_commits", "transactions.producers", "consumer_groups.one_consumer",
    "streams_groups.one_member", "topics.create", "topics.delete", "topics.create_partitions", "topics.delete_records",
    "configs.describe_some",
)  # fmt: skip
"""Name patterns for the test cases that `--quick` runs."""
_TIMEOUT_MIN_S = 3.0
"""The lowest allowed `--timeout`. Some cases wait two seconds to confirm that no response comes."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of `klamm compat run`."""
    add = parser.add_argument
    names = ", ".join(providers.names())
    add("--target", default="klamm", metavar="NAME", help=f"the server to start and test: {names} (default: klamm, "
        "which has --profile kafka; klamm-default has the default profile)")  # fmt: skip
    add("--against", metavar="NAME", help=f"the reference: a name as for --target, HOST:PORT, or '{RECORDED}' for "
        "responses recorded from Kafka (default: kafka if it can be started here, otherwise recorded)")  # fmt: skip
    add("--bootstrap", metavar="HOST:PORT", help="test a running server; the run changes only what has its prefix")
    add("--disposable", action="store_true", help=DISPOSABLE_HELP)
    add("--provider", choices=providers.PROVIDERS, default="auto", help="how to start Kafka (default: auto)")
    select = parser.add_mutually_exclusive_group().add_argument
    select("--short", action="store_true", help="leave out the slow cases and the client suites; with a live "
           "reference, send only the lowest and the highest version of each API")  # fmt: skip
    select("--quick", action="store_true", help="like --short, but run only a small, fixed selection of the cases")
    add("--only", action="append", metavar="PATTERN", help="run only these cases and suites, for example 'fetch.*'")
    add("--skip", action="append", metavar="PATTERN", help="leave these cases and suites out")
    add("--no-suites", action="store_true", help="leave the client suites out, and run no client library")
    add("--restart", metavar="COMMAND", help="a shell command that kills the server of --bootstrap and starts it "
        "again; it runs once under load, to test durability")  # fmt: skip
    add("--strict", action="store_true", help="also count differences that the server's settings or size can explain")
    add("--exchange", metavar="CASE:STEP", help="repeat one exchange of a report, and print its request and responses")
    add("--timeout", type=float, default=TIMEOUT_S, metavar="SECONDS",
        help=f"how long to wait for a response, or for a change to take effect: {_TIMEOUT_MIN_S:g} to 3600 "
        f"(default: {TIMEOUT_S:g})")  # fmt: skip
    add("--random", type=int, default=0, metavar="N", help="send N more random requests for each API version (of all "
        "APIs, or of those that --only names, as in 'random_requests.Fetch')")  # fmt: skip
    add("--seed", type=int, default=0, help="the seed of --random")
    add("--json", type=Path, metavar="FILE", help="write the report as JSON")
    add("--html", type=Path, metavar="FILE", help="write the report as one HTML page")
    add("--junit", type=Path, metavar="FILE", help="write the report as JUnit XML")
    add("--baseline", type=Path, metavar="FILE", help="fail only on what is worse than in this earlier --json report")
    add("--resume", action="store_true", help="continue the interrupted run that wrote the --json file")
    add("--list", action="store_true", help="print the names of the cases and suites, and run nothing")
    add = parser.add_argument_group("credentials for --bootstrap").add_argument
    add("--tls", action="store_true", help="use TLS, and verify the server's certificate")
    add("--tls-ca", metavar="FILE", help="the CA certificate with which to verify the server (PEM)")
    add("--tls-cert", metavar="FILE", help="the client certificate and its key (PEM)")
    add("--sasl", choices=MECHANISMS, help="authenticate with this mechanism")
    add("--user", default="", help="the SASL user name")
    add("--password-file", type=Path, metavar="FILE", help="a file with the SASL password")


def run(options: argparse.Namespace) -> int:
    """Run the command, and return its exit status."""
    cases, suites = _chosen(options)
    cases = {name: case for name, case in cases.items() if not _matches(name, options.skip)}
    suites = [suite for suite in suites if not _matches(suite.name, options.skip)]
    checks = [name for name in _chosen_checks(options.only or ["*"]) if not _matches(name, options.skip)]
    if options.list:
        sys.stdout.writelines(f"{name}\n" for name in (*cases, *checks, *(f"suite {suite.name}" for suite in suites)))
        return 0
    try:
        _check(options, is_empty=not (cases or checks or suites))
        _check_restart(options, checks)
        interrupt_on_signals()
        if options.exchange:
            step = exchange.parse(options.exchange)
            shown, differs = exchange.repeat(_wanted(options), *step, _has_few_versions(options))
            sys.stdout.write(shown)
            return int(differs)
        wanted = _wanted(options)
        report = _report(options, wanted, cases, checks, suites)
    except (MissingTool, ValueError, RuntimeError, OSError, ProtocolError, KafkaError) as error:
        if isinstance(error.__context__, RuntimeError) and error.__cause__ is None:  # the cleanup has failed too
            sys.stderr.write(text.printable(f"klamm compat: {error.__context__}\n"))
        sys.stderr.write(text.printable(f"klamm compat: {one_line(str(error))}\n"))
        return 2
    except KeyboardInterrupt as interrupt:
        sys.stderr.write("klamm compat: interrupted\n")
        return 128 + int(interrupt.args[0] if interrupt.args else signal.SIGINT)
    _save(options, report)
    for path, write in ((options.html, html.page), (options.junit, junit.document)):
        if path:
            path.write_text(write(report), encoding="utf-8")
    sys.stdout.write(text.table(report))
    return _status(report, is_klamm_against_kafka(wanted))


def _check(options: argparse.Namespace, *, is_empty: bool) -> None:
    """Raise ValueError for options that contradict each other or cannot work."""
    if options.resume and not options.json:
        raise ValueError("--resume needs the --json FILE of the run that ended early")
    if is_empty and not options.random:
        raise ValueError(f"no case or suite matches {', '.join(options.only or ['the options'])}; --list names them")
    names = [*all_cases(), *CHECKS, *(suite.name for suite in all_suites())] if options.skip else []
    if unknown := [pattern for pattern in options.skip or () if not any(_matches(name, [pattern]) for name in names)]:
        raise ValueError(f"--skip {unknown[0]} matches no case and no suite; --list names them")
    if not _TIMEOUT_MIN_S <= options.timeout <= 3600:
        raise ValueError(f"--timeout must be between {_TIMEOUT_MIN_S:g} and 3600 seconds")
    if options.exchange and (
        others := [
            name for name in ("only", "skip", "random", "json", "html", "junit", "baseline") if getattr(options, name)
        ]
    ):
        raise ValueError(f"--exchange prints one exchange, and cannot be combined with --{others[0]}")
    for path in filter(None, (options.json, options.html, options.junit)):
        if path.is_dir() or not os.access(path.parent, os.W_OK):
            raise ValueError(f"cannot write {path}: it is a directory, or its directory is missing or read-only")
        if options.baseline and path.resolve() == options.baseline.resolve():
            raise ValueError(f"the report would overwrite the baseline {path}; write it to another file")


def _check_restart(options: argparse.Namespace, checks: Sequence[str]) -> None:
    if options.restart is None:
        return
    if not options.restart.strip():
        raise ValueError("--restart needs a command")
    if ":" not in (options.bootstrap or options.target):
        raise ValueError("--restart requires --bootstrap")
    if options.exchange or not checks:
        raise ValueError("--restart needs a check of the workload, such as --only 'load.*'")


def _status(report: Report, do_texts_count: bool) -> int:
    if "baseline" in report:
        if report["baseline"]["worse"]:
            return 1
    else:
        is_serious, lost = report.get("grades", {}).get("serious"), any(suite["lost"] for suite in report["suites"])
        other_texts = do_texts_count and report.get("texts", {}).get("unexplained")
        if report["unexplained"] or report["broken"] or other_texts or is_serious or lost:
            return 1
    has_checks = any(row["result"] != workload.NOT_TESTED for row in report.get("workload", {}).get("checks", ()))
    if not (
        report["answers"] or has_checks or any("target" in row and row["target"]["passed"] for row in report["suites"])
    ):
        sys.stderr.write(
            "klamm compat: nothing was compared, because every case, check and suite was skipped or not tested\n"
        )
        return 2
    return 0


def _matches(name: str, patterns: Sequence[str] | None) -> bool:
    return any(fnmatchcase(name, pattern) or pattern in name for pattern in patterns or ())


def _named(names: Iterable[str], patterns: Sequence[str]) -> list[str]:
    return [name for name in names if any(fnmatchcase(name, pattern) for pattern in patterns)]


def _chosen(options: argparse.Namespace) -> tuple[dict[str, CaseFunction], list[Suite]]:
    """Return the cases and suites that `--only`, `--short` or `--quick` selects."""
    named = partial(_matches, patterns=options.only)
    cases, suites = all_cases(), [] if options.no_suites else all_suites()
    if options.only:
        return {name: case for name, case in cases.items() if named(name)}, [s for s in suites if named(s.name)]
    if options.short:
        left_out = {*SPECIAL, *_named(cases, LEFT_OUT_OF_SHORT)}
        return {name: case for name, case in cases.items() if name not in left_out}, []
    if options.quick:
        return {name: cases[name] for name in _named(cases, QUICK)}, []
    return cases, suites


def _chosen_checks(patterns: Sequence[str]) -> list[str]:
    """Return the names of the load tests that the `--only` patterns select.

    Unlike test cases, these are not matched by substring, so a pattern such as `groups` selects none.
    """
    return _named(CHECKS, [f"{pattern}*" if pattern.startswith("load") else pattern for pattern in patterns])


def _has_few_versions(options: argparse.Namespace) -> bool:
    """Return whether `--short` or `--quick` is set.

    Both send only the lowest and the highest version of each API, unless the reference is a recording.
    """
    return bool(options.short or options.quick)


def _random_apis(options: argparse.Namespace) -> list[str]:
    """Return the APIs that `--random` should test: those selected by `--only random_requests.API`, or else all."""
    patterns = options.only or ()
    return [api for api in NAMES if any(fnmatchcase(f"random_requests.{api}", p) for p in patterns)] or list(NAMES)


def _wanted(options: argparse.Namespace) -> pairs.PairSpec:
    tls = None
    if options.tls or options.tls_ca or options.tls_cert:
        for path in filter(None, (options.tls_ca, options.tls_cert)):
            check_size(path)
        tls = ssl.create_default_context(cafile=options.tls_ca)
        if options.tls_cert:
            tls.load_cert_chain(options.tls_cert)
    password = decode_text(read_limited(options.password_file)).strip() if options.password_file else ""
    if (options.user or options.password_file) and not options.sasl:
        raise ValueError("--user and --password-file require --sasl")
    access = Access(tls, options.sasl or "", options.user, password)
    if options.bootstrap and ":" not in options.bootstrap:
        raise ValueError(f"--bootstrap {options.bootstrap} must have the form HOST:PORT")
    left = options.bootstrap or options.target
    wanted = pairs.PairSpec(
        left, options.against or "kafka", options.provider, access, options.disposable, options.timeout, options.strict
    )
    if options.disposable and not wanted.has_address:
        raise ValueError("--disposable requires --bootstrap")
    if ":" not in wanted.right and wanted.right not in (*providers.names(), RECORDED, f"kafka-{providers.NEWEST}"):
        raise ValueError(
            f"--against {wanted.right} is neither {', '.join(providers.names())}, {RECORDED} nor HOST:PORT"
        )
    if left == RECORDED:
        raise ValueError(f"the recordings can only be the reference: use --against {RECORDED}")
    for address in (name for name in (wanted.left, wanted.right) if ":" in name):
        ExternalTarget(address, access).start()  # a wrong address must fail before Kafka is downloaded or started
    if options.against is None and options.provider == "auto" and (why := providers.why_no_kafka()):
        _note(f"comparing with responses recorded from Kafka {KAFKA_VERSION}, because {why}\n")
        wanted = wanted._replace(right=RECORDED)
    if options.random and wanted.right == RECORDED:
        raise ValueError("--random needs a live Kafka, and so Java and Maven or a container engine")
    return wanted


def _rerun(options: argparse.Namespace, wanted: pairs.PairSpec) -> str:
    """Return a `klamm compat run` command line with this run's servers, credentials and API version options."""
    words = ["--bootstrap" if ":" in wanted.left else "--target", wanted.left, "--against", wanted.right]
    credentials = ("tls", "tls_ca", "tls_cert", "sasl", "user", "password_file")
    for name in ("disposable", "short", "quick", "strict", *credentials):
        if value := getattr(options, name):
            words += [f"--{name.replace('_', '-')}", *([] if value is True else [str(value)])]
    if options.provider != "auto":
        words += ["--provider", options.provider]
    if options.timeout != TIMEOUT_S:
        words += ["--timeout", f"{options.timeout:g}"]
    return join_command(["klamm", "compat", "run", *words])


def _save(options: argparse.Namespace, report: Report) -> None:
    if options.json:
        text_of = json.dumps(report, indent=1) + "\n"
        beside = options.json.with_name(f".{options.json.name}.{os.getpid()}.new")
        beside.write_text(text_of)
        beside.replace(options.json)


def _report(
    options: argparse.Namespace,
    wanted: pairs.PairSpec,
    cases: Mapping[str, CaseFunction],
    checks: Sequence[str],
    suites: Sequence[Suite],
) -> Report:
    """Run the selected test cases, load tests and client suites, and return the report.

    A partial report is saved to the `--json` file after each stage, so that `--resume` can continue it.
    """
    selection: Options = {
        "target": wanted.left,
        "against": wanted.right,
        "short": options.short,
        "quick": options.quick,
        "is_part": bool(options.only),
        "restart": bool(options.restart),
    }
    head: Options = {**selection, "disposable": options.disposable, "strict": options.strict}
    earlier = baseline.read(options.baseline, head) if options.baseline else None
    if before := _unfinished(options, selection):
        report = before
    else:
        runs = CaseLoop(wanted, _has_few_versions(options), _rerun(options, wanted), _note)
        random = RandomRequests(options.random, options.seed, _random_apis(options))
        report = cast(Report, {**head, **runs.run(cases, random), "suites": []})
        _save(options, report | {"unfinished": True})
    if checks and "workload" not in report:
        workload.add_checks(report, wanted, checks, options.restart or "", _rerun(options, wanted), _note)
        _save(options, report | {"unfinished": True})

    def save(rows: list[SuiteRow]) -> None:
        report["suites"] = rows
        _save(options, report | {"unfinished": True})

    try:
        is_gone = any(cause["id"] == OUTAGE for cause in report.get("causes", ()))
        report["suites"] = suite_runs.run(wanted, () if is_gone else suites, _note, report["suites"], save)
    except (RuntimeError, OSError, ProtocolError, KafkaError) as error:
        if not report["answers"] or isinstance(error, MissingTool):
            raise
        report["broken"]["the client suites"] = one_line(str(error))
    if not options.no_suites and not options.only:
        library_runs.add_to(report, wanted, _note, partial(_matches, patterns=options.skip))
    workload.correct_verdicts(report)
    report.pop("unfinished", None)
    report.pop("baseline", None)
    if earlier:
        report["baseline"] = baseline.compared(earlier, report)
    _note("")
    return report


def _unfinished(options: argparse.Namespace, same: Options) -> Report | None:
    """Load the `--json` report that `--resume` should continue. Return None without `--resume`, or if there is no file.

    Raises ValueError if that report was made with different options.
    """
    if not options.resume or not options.json.exists():
        return None
    try:
        found: Report = parse_json(read_limited(options.json))
    except ValueError as error:
        raise ValueError(f"cannot resume from {options.json}: {error}") from None
    if any(found.get(name) != value for name, value in same.items()):
        raise ValueError(f"{options.json} is the report of another run; leave --resume out to start again")
    return found


def _note(what: str) -> None:
    """Print progress. On a terminal, a note without a final newline is overwritten by the next one."""
    what = text.printable(what)
    if sys.stderr.isatty():
        sys.stderr.write(f"\r\x1b[K{what}")
    elif what.endswith("\n"):
        sys.stderr.write(what)
    sys.stderr.flush()
