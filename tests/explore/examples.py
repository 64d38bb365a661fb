"""Builds the inputs of the search's parts, so that their tests need no application."""

import argparse
from unittest import mock

from klamm.cli import explore
from klamm.explore.behaviour import Behaviour
from klamm.explore.faults import Abilities, Fault
from klamm.explore.output_facts import output_facts
from klamm.explore.outputs import Doubts
from klamm.explore.verdicts import RunFacts, judge
from klamm.schemas.record_json import DecodedRecord

BILLING = Behaviour(
    inputs=["orders"], written=["invoices"], committed=["orders"], internal=[], empty_inputs=[],
    groups={"billing": ["orders"]}, write_counts={"invoices": 3}, commit_count=3, is_member=True,
    replicated=["invoices", "retries"], is_classic_member=True,
    is_share_member=False,
    is_transactional=False, commits_in_transaction=False, starts_at_latest=False, is_batch=False, is_streams=False,
    commit_delay_s=0, pause_s=0, client="librdkafka", samples={"orders": {"key": b"ann"}},
)  # fmt: skip
"""A service that reads orders and writes invoices."""
COMMAND = Abilities(
    is_test=False,
    can_kill=True,
    holds_back=True,
    own_inputs=["orders"],
    can_repeat_input=True,
    later_writes=["invoices"],
)


def record(value, topic="invoices", key=None, *, partition=0, offset=0, timestamp=0):
    return DecodedRecord(topic, partition, offset, timestamp, key, value, (), None, None, None)


def verdict(expectation, output, kind="kill-after-write", odd_records=0, has_crashed=False, doubts=None, inputs=()):
    fault = Fault(kind, "", "", lambda run: True, odd_records)
    difference = expectation.compare(output, doubts or Doubts())
    facts = output_facts(difference, expectation, fault, inputs)
    return judge(RunFacts(output=facts, has_crashed=has_crashed)).verdict


def run_command(arguments, search):
    """Run `klamm explore` in this process, with `search` in place of the runs. Returns the exit status."""

    def with_policy(options, replay, _):
        done = search(options, replay)
        if done.baseline.options.policy != options.policy:  # a search that was made before the arguments were read
            done.policy = options.policy
        return done

    explore.add_arguments(parser := argparse.ArgumentParser())
    with (
        mock.patch("klamm.explore.command_search.explore", with_policy),
        mock.patch("klamm.system.processes.interrupt_on_stop"),
    ):
        return explore.run(parser.parse_args([str(each) for each in arguments]))
