"""`Cluster.run`: functions, async functions and commands, and what their crashes do to a test."""

import asyncio
import contextlib
import gc
import operator
import os
import signal
import subprocess
import sys
import threading
import traceback
import weakref

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import Consumer

from compat.harness.waiting import wait_until
from klamm.testing import ApplicationError, Cluster

HOUR = 3600
WORKER = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: (print("graceful"), sys.exit(143)))
print("ready", os.environ["KAFKA_BOOTSTRAP_SERVERS"], os.environ.get("OWN"), os.getcwd(), *sys.argv[1:])
while True: time.sleep(1)
"""


@pytest.fixture
def cluster():
    with Cluster(topics=["t"]) as cluster:
        yield cluster


def parse_numbers(config, numbers):
    own = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with contextlib.closing(Consumer({**config, **own})) as consumer:
        consumer.subscribe(["t"])
        while True:
            if record := consumer.poll(0.01):
                numbers.append(int(record.value()))
                consumer.commit(asynchronous=False)


async def parse_numbers_async(config, numbers):
    async with AIOKafkaConsumer(
        "t", **config, group_id="g", auto_offset_reset="earliest", enable_auto_commit=False
    ) as consumer:
        async for record in consumer:
            numbers.append(int(record.value))
            await consumer.commit()


@pytest.mark.parametrize("is_async", [False, True])
def test_an_endless_loop_is_stopped_and_restarted(cluster, is_async):
    numbers = []
    arguments = (parse_numbers_async, cluster.aiokafka_config) if is_async else (parse_numbers, cluster.client_config)
    with cluster.run(*arguments, numbers) as application:
        cluster.produce("t", 1)
        cluster.wait(group="g", lag=0)
        application.stop()
        cluster.wait(group="g", members=0)  # it has closed its consumer
        cluster.produce("t", 2)
        application.restart()
        cluster.wait(group="g", lag=0)
    assert (numbers, application.is_running) == ([1, 2], False)


@pytest.mark.parametrize(
    "wait",
    [
        lambda cluster: cluster.wait(group="g", lag=0, timeout=HOUR),
        lambda cluster: cluster.records("out", count=1, timeout=HOUR),
        lambda cluster: cluster.records("out", where=bool, timeout=HOUR),
    ],
)
def test_a_crash_ends_the_wait_with_its_error(cluster, wait):
    cluster.produce("t", "tea")
    with cluster.run(parse_numbers, cluster.client_config, []), pytest.raises(ValueError, match="b'tea'") as raised:
        wait(cluster)
    assert traceback.extract_tb(raised.tb)[-1].name == "parse_numbers"
    assert cluster.report()["causes"][0].startswith("The application parse_numbers has crashed: ValueError: invalid")


def test_a_crash_ends_the_wait_of_a_cluster_in_a_child_process(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.prefers_child", True)
    with Cluster() as cluster:
        cluster.produce("t", "tea")
        with cluster.run(parse_numbers, cluster.client_config, []), pytest.raises(ValueError, match="b'tea'"):
            cluster.wait(group="g", lag=0, timeout=HOUR)
        with pytest.raises(RuntimeError, match="the arguments of produce must be plain data"):
            cluster.produce("t", lambda: 1)
        assert len(cluster.produce("t", values={"a": 1, "b": 2}.values())["records"]) == 2


async def test_a_task_runs_in_the_event_loop_of_the_test(cluster):
    numbers = []
    async with cluster.run(parse_numbers_async, cluster.aiokafka_config, numbers) as application:
        await cluster.aio.produce("t", 1)
        await cluster.aio.wait(group="g", lag=0)
        with pytest.raises(ApplicationError, match=r"use `await application.aio.stop\(\)`"):
            application.stop()
        await application.aio.restart()
        await cluster.aio.produce("t", "tea")
        waits = [cluster.aio.wait(topic="out", timeout=HOUR) for _ in range(2)]
        done, pending = await asyncio.wait(map(asyncio.ensure_future, waits), timeout=30)
    assert (numbers, pending) == ([1], set())
    assert {type(each.exception()) for each in done} == {ValueError, ApplicationError}


def test_a_crash_that_no_wait_has_raised_is_not_lost(cluster):
    with pytest.raises(ZeroDivisionError), cluster.run(lambda: 1 / 0) as application:
        wait_until(lambda: not application.is_running)
    with pytest.raises(KeyError) as raised, cluster.run(lambda: 1 / 0) as application:
        wait_until(lambda: not application.is_running)
        raise KeyError
    assert "ZeroDivisionError" in raised.value.__notes__[0]
    application = cluster.run(sys.exit, 3)
    wait_until(lambda: not application.is_running)
    with pytest.raises(ApplicationError, match=r"SystemExit\(3\)"):
        cluster.stop()
    assert "not running" in repr(cluster)


def test_a_function_that_returns_has_not_crashed(cluster):
    assert cluster.run(lambda number: 2 * number, 21).wait() == 42
    cluster.run(sys.exit).wait()
    with pytest.raises(TimeoutError):
        cluster.wait(topic="t", timeout=0)


def test_a_function_that_blocks_needs_stop(cluster):
    done = threading.Event()
    with cluster.run(done.wait, stop=done.set):
        pass
    assert done.is_set()
    begun, release = threading.Lock(), threading.Lock()
    with release:
        begun.acquire()
        # `map` calls both methods from C, so the thread runs no Python code once it has released `begun`.
        application = cluster.run(list, map(operator.call, [begun.release, release.acquire]))
        begun.acquire()
        with pytest.raises(ApplicationError, match=r"did not stop within 0.05 s: pass stop="):
            application.stop(0.05)
    application.wait()


@pytest.mark.parametrize("is_async", [False, True])
def test_the_stop_function_of_a_task_runs_in_its_event_loop(cluster, is_async):
    done, threads = asyncio.Event(), []

    async def main():
        threads.append(threading.current_thread())
        await done.wait()

    def stop():
        done.set()
        threads.append(threading.current_thread())

    async def stop_async():
        stop()
        await asyncio.sleep(0.01)
        threads.append(threading.current_thread())

    cluster.run(main, stop=stop_async if is_async else stop).stop(5)
    assert threads == [threads[0]] * (2 + is_async)
    with pytest.raises(ZeroDivisionError):
        cluster.run(asyncio.sleep, HOUR, stop=lambda: 1 / 0).stop(5)


def test_a_finished_application_is_forgotten_until_its_restart(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.watchers", [])  # the plugin keeps a test's applications
    done = threading.Event()
    with Cluster() as cluster:
        restarted, dropped = cluster.run(done.wait, stop=done.set), cluster.run(int)
        restarted.stop()
        dropped.wait()
        dropped = weakref.ref(dropped)
        cluster.run(int)
        wait_until(lambda: gc.collect() >= 0 and dropped() is None)
        done.clear()
        restarted.restart()
    assert not restarted.is_running


def test_the_timeline_hides_the_secrets_of_a_command(cluster):
    cluster.run([sys.executable, "-c", "", "--password", "hunter2", "-X=sasl.password=hunter2=", "a=b"]).wait()
    assert "--password '<hidden>' '-X=sasl.password=<hidden>' a=b" in cluster.report()["text"]


@pytest.mark.posix("it has no SIGTERM")
def test_a_command_is_stopped_killed_and_restarted(cluster, tmp_path):
    address = cluster.bootstrap_servers
    command = [sys.executable, "-c", WORKER, "--to={bootstrap_servers}"]
    with cluster.run(command, 7, env={"OWN": "at {bootstrap_servers}"}, cwd=tmp_path) as application:
        wait_until(lambda: application.output.endswith("\n"))
        assert application.output == f"ready {address} at {address} {tmp_path} --to={address} 7\n"
        first = application.pid
        application.kill()
        assert (application.wait(), "graceful" in application.output) == (-signal.SIGKILL, False)
        application.restart()
        wait_until(lambda: application.output.endswith("\n"))
        assert application.pid != first
    assert application.output.endswith("graceful\n")


def test_a_command_that_fails_ends_the_wait_with_its_output(cluster):
    with cluster.run([sys.executable, "-c", "import billing"]), pytest.raises(ApplicationError) as raised:
        cluster.wait(topic="t", timeout=HOUR)
    assert str(raised.value).startswith("the command has exited with status 1. Its last output:\n")
    assert str(raised.value).endswith("No module named 'billing'")


def test_a_timeout_shows_the_last_output_of_a_noisy_command(cluster, capsys):
    script = "import time; print('again\\n' * 50_000 + 'KeyError: cups'); time.sleep(600)"
    with cluster.run([sys.executable, "-c", script]) as application, pytest.raises(TimeoutError) as raised:
        wait_until(lambda: application.output.endswith("cups\n"))
        cluster.wait(topic="t", timeout=0)
    assert raised.value.__notes__[0].endswith("again\nKeyError: cups")
    assert len(capsys.readouterr().out) < 120_000


def is_alive(pid):
    with contextlib.suppress(OSError), open(f"/proc/{pid}/stat") as file:
        return file.read().rpartition(") ")[2][0] != "Z"
    return False


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_no_process_of_a_command_is_left(cluster):
    with cluster.run(["sh", "-c", "trap '' TERM; sleep 600 & echo $!; wait"]) as application:
        child = int(wait_until(lambda: application.output))
        with pytest.raises(ApplicationError, match="it has not exited after SIGTERM, and was killed"):
            application.stop(0.05)
    wait_until(lambda: not is_alive(child))


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_a_command_ends_when_the_test_is_killed():
    script = "import klamm.testing as k; k.Cluster().start().run('sh -c \"sleep 600 & echo $!; wait\"').wait(600)"
    with subprocess.Popen([sys.executable, "-u", "-c", script], stdout=subprocess.PIPE) as test:
        child = int(test.stdout.readline())
        assert is_alive(child)
        test.kill()
    wait_until(lambda: not is_alive(child))


def test_wrong_arguments(cluster):
    with pytest.raises(ApplicationError, match="cannot run no-such-program"):
        cluster.run("no-such-program --flag")
    for call, message in [
        (lambda: cluster.run(asyncio.sleep(1)), "not a coroutine"),
        (lambda: cluster.run(None), "run needs a function, or a command"),
        (lambda: cluster.run(print, env={}), "env and cwd need a command"),
        (lambda: cluster.run(["true"], stop=print), "stop needs a function"),
        (lambda: cluster.run(print, stop=asyncio.Event().wait), "only if the application is one, but print is not"),
        (lambda: cluster.run(os.getpid).kill(), "kill needs a command"),
        (lambda: cluster.run(lambda: asyncio.sleep(1)).wait(), "pass the async function itself"),
    ]:
        with pytest.raises(TypeError, match=message):
            call()


def test_a_killed_member_counts_if_the_test_says_so(cluster):
    def is_disconnected():
        try:
            cluster.wait(group="g", members=1, timeout=0)
        except TimeoutError as error:
            return "pass disconnected_ok" in str(error)
        return False

    with cluster.run([sys.executable, "-m", "klamm", "consume", "t", "--group", "g"]) as application:
        cluster.wait(group="g", members=1, timeout=60)
        application.kill()
        wait_until(is_disconnected)
        assert len(cluster.wait(group="g", members=1, disconnected_ok=True)["members"]) == 1
