"""Drives the search of `klamm explore`: several runs at a time, each on its own cluster."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from typing import TYPE_CHECKING, Any, Final

from klamm.explore.baseline import learn
from klamm.explore.command_run import new_run
from klamm.explore.search import Listener, Search, incomplete, judge_run
from klamm.system import real_time
from klamm.testing import ClusterError

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.findings import Outcome
    from klamm.explore.options import Options

_SIGNAL_S: Final = 0.2


def _await(futures: Sequence[Future[Any]]) -> None:
    """Wait for all futures, and raise the first error.

    The system may deliver a signal to another thread, which would not wake this one from a wait without a timeout.
    """
    pending = {*futures}
    while pending:
        done, pending = wait(pending, _SIGNAL_S, FIRST_EXCEPTION)
        for each in done:
            each.result()


def explore(options: Options, replay: Sequence[str], listener: Listener) -> Search:
    """Search for bugs, or with `replay` run only the faults with these names. Raises ExploreError.

    After Ctrl-C, the search is returned as far as it has come.
    """
    cancelled = threading.Event()
    deadline_s = real_time.monotonic() + options.budget_s
    pool = ThreadPoolExecutor(1)  # so that Ctrl-C interrupts only the waiting, and each run can clean up

    def once(fault: Fault) -> Outcome:
        with contextlib.ExitStack() as stack:
            try:
                run = stack.enter_context(new_run(setup, cancelled, brokers=fault.brokers, settings=fault.settings))
            except ClusterError as error:
                if fault.brokers == 1:
                    raise
                return incomplete(fault, error)  # the user's settings, such as `listeners`, may suit only one broker
            return judge_run(run, fault, baseline)

    try:
        learning = pool.submit(learn, options, cancelled)
        _await([learning])
        setup, baseline = learning.result()
        search = Search(baseline, once, replay, deadline_s)
        pool.shutdown()
        pool = ThreadPoolExecutor(baseline.jobs)
        listener.on_progress(0, len(search.faults))
        try:
            _await([pool.submit(search.work, listener) for _ in range(baseline.jobs)])
        except KeyboardInterrupt:
            if not search.outcomes:
                raise
            search.is_interrupted = True
        return search
    finally:
        cancelled.set()
        pool.shutdown(cancel_futures=True)
