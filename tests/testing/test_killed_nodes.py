"""A node that is killed inside the test's process frees what the system would free after a real kill."""

import os
import threading
from pathlib import Path

import pytest

from klamm.log.disk.disk import RealDisk
from klamm.runtime.io_thread import LanesIo, ThreadIo
from klamm.testing import Cluster


def open_files(folder):
    if not os.path.isdir("/proc/self/fd"):
        pytest.skip("not applicable: only Linux lists the open files")
    names = [os.path.realpath(each) for each in Path("/proc/self/fd").iterdir()]
    return [name for name in names + Path("/proc/self/maps").read_text().split() if name.startswith(str(folder))]


def test_a_killed_node_leaves_no_thread_and_no_open_file(tmp_path):
    earlier = set(threading.enumerate())
    with Cluster(data_dir=tmp_path, topics={"orders": 3}) as cluster:
        (node,) = cluster.nodes.values()
        for count in (1, 2):
            cluster.produce("orders", "x" * 500_000)
            assert len(cluster.records("orders")) == count
            assert open_files(tmp_path)
            node.kill()
            names = [thread.name for thread in set(threading.enumerate()) - earlier]
            assert [name for name in names if name.startswith("klamm-")] == ["klamm-cluster"]
            assert open_files(tmp_path) == []
            node.start()
        assert len(cluster.records("orders")) == 2


def test_the_file_of_a_dropped_job_is_closed(tmp_path):
    RealDisk().open(f"{tmp_path}/file", create=True)
    assert open_files(tmp_path) == []


@pytest.mark.parametrize("new_io", [ThreadIo, lambda name, post: LanesIo(name, post, 2)])
def test_halted_threads_neither_run_nor_report_jobs(new_io):
    calls = []
    finished = threading.Event()
    io = new_io("halted", lambda deliver: finished.set())
    io.submit(lambda: calls.append("before"), calls.append)
    assert finished.wait(60)
    io.halt()
    io.submit(lambda: calls.append("after"), calls.append)
    io.drain()
    assert calls == ["before"]
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("halted")]
