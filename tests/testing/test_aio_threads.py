"""The threads on which `aio` calls run are not the application's."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

from klamm.testing import Cluster
from klamm.testing.threads import in_background


def test_waits_leave_the_default_executor_to_the_application():
    async def main(cluster):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        waits = [cluster.aio.records("t", count=1) for _ in range(3)]
        *found, _ = await asyncio.gather(*waits, asyncio.to_thread(cluster.produce, "t", "a"))
        return found

    with Cluster(topics=["t"]) as cluster:
        assert [len(each) for each in asyncio.run(main(cluster))] == [1, 1, 1]


def test_asyncio_run_waits_for_a_cleanup_whose_task_was_cancelled():
    may_finish, finished = threading.Event(), []

    class Executor(ThreadPoolExecutor):
        def shutdown(self, *args, **named):
            may_finish.set()
            super().shutdown(*args, **named)

    def clean_up():
        may_finish.wait(30)
        threading.Event().wait(0.1)  # the work that `asyncio.run` must wait for
        finished.append(True)

    async def main():
        asyncio.get_running_loop().set_default_executor(Executor())
        task = asyncio.create_task(in_background(clean_up, is_cleanup=True))
        await asyncio.sleep(0)
        task.cancel()

    asyncio.run(main())
    assert finished
