"""If the disk fails during startup or shutdown, the exit status and the last message say so."""

import errno
import json
import subprocess

import pytest

from klamm.launch.node import NodeInProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import START_ERRORS, Runner, error_text
from klamm.launch.spec import ClusterSpec
from tests.cli.commands import KLAMM, started
from tests.disk.faulty_disk import FaultyDisk


def block_checkpoints(directory):
    (partition,) = directory.rglob("t-0")
    (partition.parent / "recovery-point-offset-checkpoint.tmp").mkdir()
    return f"klamm: node 1 did not stop cleanly: log directory {partition.parent}: "


@pytest.mark.posix("it stops klamm with SIGTERM")
@pytest.mark.parametrize("flags", [[], ["--brokers", "1"]])
def test_klamm_start_exits_with_1_after_a_failed_shutdown(tmp_path, flags):
    with started(tmp_path, "--data-dir", str(tmp_path / "d"), "--topic", "t", *flags) as (process, _):
        message = block_checkpoints(tmp_path)
        process.terminate()
        assert message in process.stderr.read()
        assert process.wait() == 1


@pytest.mark.posix("Windows reports a directory in a file's place differently")
@pytest.mark.parametrize("flags", [[], ["--shared"]])
def test_klamm_embed_prints_a_failed_shutdown_but_fails_no_test(tmp_path, flags):
    options = {"data_dir": str(tmp_path), "topics": ["t"]}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*KLAMM, "embed", *flags], text=True, **pipes) as process:
        print(json.dumps({"id": 1, "start": options} if flags else options), file=process.stdin, flush=True)
        assert "control" in [process.stdout.readline() for _ in range(1 + len(flags))][-1]
        message = block_checkpoints(tmp_path)
        assert message in process.communicate()[1]
    assert process.returncode == 0


async def test_a_startup_names_the_full_disk_whenever_it_fills_up():
    failures = []
    while True:
        plan = plan_cluster(ClusterSpec(memory=True, port=0, topics=["t"]), {})
        node = NodeInProcess(plan.nodes[0])
        node.disk = FaultyDisk()
        node.disk.fail("write", errno.ENOSPC, skip=len(failures), times=None)
        runner = Runner(plan, [node])
        try:
            await runner.start()
            break
        except START_ERRORS as error:
            failures.append(error_text(error))
        finally:
            await runner.kill()
    assert len(failures) > 5
    directory = node.plan.config().log_dirs[0]
    assert [each for each in failures if "No space left on device" not in each or directory not in each] == []


async def test_a_directory_that_was_already_offline_does_not_fail_the_shutdown(tmp_path):
    plan = plan_cluster(ClusterSpec(port=0, settings={"log.dirs": f"{tmp_path}/a,{tmp_path}/b"}), {})
    node = NodeInProcess(plan.nodes[0])
    await node.start()
    node.node.log_dirs.directories[1].fail(OSError(errno.EIO, "Input/output error"))
    await node.stop()
    assert node.ended.result() == ""
