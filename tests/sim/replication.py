"""Simulates replication with an event queue: `python -m tests.sim.replication --seeds 10000 --from 0`.

Each seed defines one partition on 2 to 5 brokers and its faults: lost, delayed and duplicated messages, brokers cut off
from each other or from the controller, crashes that lose unsynced data, and clean restarts. `checks/replication.py` has
the invariants. At the end the faults stop. If the partition can still have a leader, all replicas must then become in
sync, with the same fully committed log.
"""

from __future__ import annotations

import argparse
import sys
import time
import traceback
from collections.abc import Callable, Iterable

from compat.harness.counts import at_least_one
from tests.sim.checks.replication import Violation
from tests.sim.models.replication import SimBroker, World
from tests.sim.models.replication_controller import CONTROLLER

CHAOS_MS = 6_000
HEALING_MS = 8_000


def _produce(world: World, period_ms: float) -> None:
    for broker in world.brokers.values():
        if broker.is_up and broker.leading is not None:
            world.steps += 1
            broker.produce(world.steps)
    if world.is_chaos:
        world.after(world.random.uniform(0.2, 1.8) * period_ms, _produce, world, period_ms)


def _faults(world: World, kinds: tuple[Fault, ...], period_ms: float) -> None:
    if not world.is_chaos:
        return
    draw = world.random
    broker = draw.choice(list(world.brokers.values()))
    draw.choice(kinds)(world, broker)
    world.after(draw.uniform(0.2, 1.8) * period_ms, _faults, world, kinds, period_ms)


def _is_last(world: World, broker: SimBroker) -> bool:
    """Whether nobody else may lead now: without this one's log there would be nothing more to see."""
    now = world.controller.now
    others = {*now.isr, *now.elr} - {broker.node_id}
    return not any(world.brokers[i].is_up and now.brokers[i].may_lead for i in others)


def _stop(world: World, broker: SimBroker) -> None:
    draw = world.random
    if not broker.is_up:
        return
    broker.stop(clean=draw.random() < (0.98 if _is_last(world, broker) else 0.3))
    world.after(draw.choice((10, 200, 1000, 2500)) * draw.uniform(0.5, 1.5), broker.start)


def _fail_disk(world: World, broker: SimBroker) -> None:
    """The disk fails while the broker runs, or between two of its lives; it is replaced, or works again."""
    draw = world.random
    if not broker.is_up or _is_last(world, broker):
        return
    if draw.random() < 0.5:
        broker.fail_disk()
        world.after(draw.choice((10, 500, 1500)) * draw.uniform(0.5, 1.5), _repair_disk, world, broker)
    else:
        _repair_disk(world, broker)


def _repair_disk(world: World, broker: SimBroker) -> None:
    draw = world.random
    if broker.is_up:
        broker.stop(clean=False)
        if draw.random() < 0.7:
            broker.replace_disk()
        world.after(draw.choice((10, 200, 1000)) * draw.uniform(0.5, 1.5), broker.start)


def _cut(world: World, broker: SimBroker) -> None:
    draw = world.random
    others = [i for i in (CONTROLLER, *world.brokers) if i != broker.node_id]
    cut: set[tuple[int, int]] = set()
    direction = draw.randrange(3)
    for other in draw.sample(others, draw.randint(1, len(others))):
        if direction != 1:
            cut.add((broker.node_id, other))
        if direction != 2:
            cut.add((other, broker.node_id))
    world.cut |= cut
    world.after(draw.choice((100, 600, 1500)), _heal, world, cut)


def _heal(world: World, cut: set[tuple[int, int]]) -> None:
    world.cut -= cut


Fault = Callable[[World, SimBroker], None]
MIXES: tuple[tuple[Fault, ...], ...] = (
    (),  # elections of preferred leaders alone
    (_cut,),
    (_stop,),
    (_stop, _fail_disk),
    (_stop, _stop, _stop, _fail_disk, _cut, _cut, _cut),
    (_stop, _stop, _stop, _fail_disk, _cut, _cut, _cut),
)
"""What a seed takes one of: where everything goes wrong at once, little is committed that could be lost."""


def run(seed: int) -> World:
    """One history. Raises Violation."""
    world = World(seed)
    draw = world.random
    world.after(50, _produce, world, draw.choice((5, 20, 80)))
    if kinds := draw.choice(MIXES):
        world.after(draw.uniform(200, 1000), _faults, world, kinds, draw.choice((150, 400, 1000)))
    world.run_until(CHAOS_MS)
    world.is_chaos = False
    world.cut.clear()
    world.delay_ms, world.fetch_max = 1, 50
    for broker in world.brokers.values():
        if broker.is_disk_failed:
            broker.stop(clean=False)
        broker.start()
    _must_agree(world)
    return world


def _must_agree(world: World) -> None:
    deadline_ms = world.now_ms + HEALING_MS
    while world.now_ms < deadline_ms:
        world.run_until(world.now_ms + 200)
        now = world.controller.now
        if now.leader < 0:
            continue
        end = world.brokers[now.leader].log.log_end_offset
        logs = [broker.log for broker in world.brokers.values()]
        if set(now.isr) == set(world.brokers) and all(log.high_watermark == end == len(log.entries) for log in logs):
            if any(log.entries != logs[0].entries for log in logs):
                raise Violation("the logs are of one length and not the same")
            if logs[0].entries[: len(world.checker.committed)] != world.checker.committed:
                raise Violation("what was committed has gone")
            return
    if world.controller.now.leader < 0 and not {*world.controller.now.isr, *world.controller.now.elr}:
        return  # all who had it have crashed and may have lost records: nobody may lead any more
    state = ", ".join(
        f"{b.node_id}: {len(b.log.entries)}/{b.log.high_watermark} {'leads' if b.leading else ''}"
        for b in world.brokers.values()
    )
    raise Violation(f"no agreement after the faults: {world.controller.now}; {state}")


def failing(seeds: Iterable[int]) -> tuple[int, str] | None:
    """The first seed that fails, and how."""
    for seed in seeds:
        try:
            run(seed)
        except Violation as error:
            return seed, str(error)
    return None


def main() -> int:
    parser = argparse.ArgumentParser(description="simulate replication")
    parser.add_argument("--seeds", type=at_least_one, default=200)
    parser.add_argument("--from", type=int, default=0, dest="first")
    options = parser.parse_args()
    began, failed = time.perf_counter(), 0
    steps = commits = acks = elections = cuts = orphans = 0
    for seed in range(options.first, options.first + options.seeds):
        try:
            world = run(seed)
        except Exception as error:
            failed += 1
            print(f"seed {seed}: {type(error).__name__}: {error}")
            if not isinstance(error, Violation):
                traceback.print_exc()
            continue
        checker = world.checker
        steps, commits, acks = steps + world.steps, commits + len(checker.committed), acks + checker.acks
        elections, cuts = elections + checker.elections, cuts + checker.cuts
        orphans += world.controller.now.leader < 0
    took = time.perf_counter() - began
    print(f"{options.seeds} seeds in {took:.1f} s ({options.seeds / took:.0f} a second), {failed} failed")
    print(
        f"{steps} steps, {commits} records committed, {acks} acknowledged, {elections} elections, {cuts} cuts, "
        f"{orphans} without a leader at the end"
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
