"""The result of an exploration as plain data. It is the content of `--json`, and the source of text and page."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from klamm.explore.verdicts import DUPLICATED, FINDINGS, LOST, READ_ABORTED, STUCK
from klamm.system.text_files import decode_text

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.findings import Outcome
    from klamm.explore.outputs import Expectation
    from klamm.observations.facts import Observation

Accepted = Collection[tuple[str, str]]
"""Known findings, as (verdict, fault) pairs."""


def read_accepted(option: str, path: Path | None) -> Accepted:
    """Read the file that `option` names: lines of a verdict and a fault, or an earlier `--json` file.

    Raises ValueError.
    """
    try:
        return () if path is None else _parse_accepted(decode_text(path.read_bytes()))
    except (ValueError, OSError) as error:
        raise ValueError(f"{option} {path}: {getattr(error, 'strerror', None) or error}") from None


def _parse_accepted(text: str) -> Accepted:
    if text.lstrip().startswith("{"):
        try:
            return {(each["verdict"], each["fault"]) for each in json.loads(text)["findings"]}
        except (KeyError, TypeError):
            raise ValueError("it is JSON, but not a file that --json has written") from None
    accepted = set()
    for number, line in enumerate(text.splitlines(), 1):
        if words := line.partition("#")[0].split():
            if len(words) != 2 or words[0].lower() not in FINDINGS:
                raise ValueError(
                    f"line {number} needs a verdict ({', '.join(FINDINGS)}) and a fault: 'stuck garbage:orders'"
                )
            accepted.add((words[0].lower(), words[1]))
    return accepted


def findings_in(outcomes: Sequence[Outcome]) -> list[Outcome]:
    """Return the outcomes that are findings, worst first."""
    findings = (each for each in outcomes if each.verdict in FINDINGS)
    return sorted(findings, key=lambda each: FINDINGS.index(each.verdict))


def summarize(
    behaviour: Behaviour,
    expectation: Expectation,
    notes: list[str],
    outcomes: Sequence[Outcome],
    accepted: Accepted,
    replay_of: Callable[[str], str],
    *,
    is_exactly_once: bool,
    observations: Sequence[Observation] = (),
) -> dict[str, Any]:
    """Return the findings, worst first, and all runs. `replay_of` returns the command that repeats a fault."""
    failing = (LOST, STUCK, DUPLICATED, READ_ABORTED) if is_exactly_once else (LOST, STUCK)
    findings = []
    for outcome in findings_in(outcomes):
        is_accepted = (outcome.verdict, outcome.fault) in accepted
        timeline = [{"seconds": seconds, "text": text} for seconds, text, _ in outcome.timeline]
        flags = {"is_accepted": is_accepted, "is_failure": outcome.verdict in failing and not is_accepted}
        findings.append(outcome._asdict() | flags | {"replay": replay_of(outcome.fault), "timeline": timeline})
    return {
        "inputs": behaviour.inputs,
        "outputs": expectation.topics,
        "client": behaviour.client,
        "notes": notes,
        "observations": list(observations),
        "findings": findings,
        "runs": [{"fault": each.fault, "verdict": each.verdict, "effect": each.effect} for each in outcomes],
    }
