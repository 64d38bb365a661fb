"""Runs klamm's versions of Kafka's command-line tools for a container. Those that connect get a child process."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import re
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from klamm.control.node_context import NodeContext
from klamm.runtime.tasks import spawn
from klamm.system.properties import escape_value
from klamm.system.text_files import AS_LATIN_1, read_text
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.arguments import only, options
from klamm.testcontainers.shell.interpreter import Shell
from klamm.testcontainers.shell.streams import Exit, Streams, Write

_FILE_OPTION: Final = re.compile(r"--(.+[-.]config|.+-file)")
_CONFIG_IS_A_FILE: Final = ("cub", "ub", "kafka-storage", "kafka-cluster")
_OWN_VARIABLES: Final = re.compile("KAFKA_.*|CLUSTER_ID")
_REFRESH_S: Final = 0.1


async def run_tool(shell: Shell, words: list[str], streams: Streams, variables: Mapping[str, str] = {}) -> int:
    """Run a tool with the container's files and addresses, and return its exit status.

    Of the container's variables, the tool gets only Kafka's. One such as PYTHONPATH could make it load other code.
    """
    environ = {name: value for name, value in os.environ.items() if not _OWN_VARIABLES.fullmatch(name)}
    environ |= {name: value for name, value in shell.environ.items() if _OWN_VARIABLES.fullmatch(name)}
    environ["KAFKA_OPTS"] = shell.container.files.with_real_paths(environ.get("KAFKA_OPTS", ""))
    environ |= variables
    with tempfile.TemporaryDirectory(dir=shell.container.files.root.parent) as name:
        folder = Path(name)
        addresses = _write_addresses(shell, folder)
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-P", "-m", "klamm.testcontainers.tool", addresses, *_with_files(shell, words, folder),
            stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE, env=environ,
        )  # fmt: skip
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        if not _reads_input(words):  # leave the input for the script's next command
            streams = streams._replace(stdin=b"")
        feeding = spawn(_feed(streams, process.stdin), f"pass the input to {words[0]}")
        copying = asyncio.gather(
            _copy(process, process.stdout, streams.out), _copy(process, process.stderr, streams.err)
        )
        try:
            while not (await asyncio.wait([copying], timeout=_REFRESH_S))[0]:
                _write_addresses(shell, folder)  # the tool may be waiting for a broker that is still starting
            status = await process.wait()
            return status if status >= 0 else 128 - status  # the shell's status for a signal
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            feeding.cancel()
            await asyncio.gather(feeding, copying, process.wait(), return_exceptions=True)


async def metadata_shell(shell: Shell, words: list[str], streams: Streams) -> int:
    """List the registered brokers. The container's node has already read its metadata log, so ask the node."""
    given, command = options(words, "", "snapshot=")
    log = shell.container.files.real(shell.path(given.get("--snapshot", "")))
    if command != ["ls", "/brokers"] or not log.match("__cluster_metadata-0/*.log"):
        raise only(words, "kafka-metadata-shell --snapshot DIRECTORY/__cluster_metadata-0/SEGMENT.log ls /brokers")
    if not shell.container.nodes:
        raise Refused("klamm's containers can run `kafka-metadata-shell` only beside a running broker")
    node = shell.container.nodes[0]
    await node.await_ready()
    log.stat()  # fail if the log is elsewhere
    for broker_id in await asyncio.to_thread(node.cluster.run_in_node, _registered_brokers):
        streams.out(b"%d\n" % broker_id)
    return 0


def _registered_brokers(context: NodeContext) -> list[int]:
    return sorted(context.broker.metadata.image.cluster.brokers)


def _reads_input(words: list[str]) -> bool:
    asks_for_confirmation = words[0] == "kafka-acls" and "--remove" in words and "--force" not in words
    return words[0] == "kafka-console-producer" or asks_for_confirmation


async def _feed(streams: Streams, pipe: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError, Refused), contextlib.closing(pipe):  # a pipeline reports its refusal
        async for chunk in streams.chunks():
            pipe.write(chunk)
            await pipe.drain()


def _write_addresses(shell: Shell, folder: Path) -> Path:
    (folder / "new").write_text(json.dumps(shell.container.ports.addresses()))
    return (folder / "new").replace(folder / "addresses")


async def _copy(process: asyncio.subprocess.Process, source: asyncio.StreamReader, write: Write) -> None:
    while data := await source.read(65536):
        try:
            write(data)
        except Exit:  # the next command of the pipeline has exited, as `head` does
            with contextlib.suppress(ProcessLookupError):
                process.kill()


def _with_files(shell: Shell, words: list[str], folder: Path) -> list[str]:
    """Return a tool's command line with this machine's paths in place of the container's."""
    files = shell.container.files

    def real(path: str) -> Path:
        return files.real(shell.path(path))

    def is_file_option(word: str) -> bool:
        if word in ("--config", "-c"):
            return words[0] in _CONFIG_IS_A_FILE
        return bool(_FILE_OPTION.fullmatch(word)) and word not in ("--add-config", "--delete-config")

    def copy_of(path: str) -> str:
        """Copy a properties file, and change the paths of its key stores."""
        try:
            text = read_text(real(path), errors=AS_LATIN_1)
        except OSError as error:
            if error.errno == errno.EFBIG:
                return str(real(path))  # the tool refuses it
            return str(folder / "missing" / shell.path(path).lstrip("/"))  # the tool reports the error
        changed = files.with_real_paths(text, escape_value)
        (copy := folder / f"{len(result)}-{real(path).name}").write_bytes(changed.encode(errors="replace"))
        return str(copy)

    result: list[str] = []
    for before, word in zip(["", *words], words, strict=False):
        option, equals, value = word.partition("=")
        if is_file_option(before):
            result.append(copy_of(word))
        elif equals and is_file_option(option):
            result.append(f"{option}={copy_of(value)}")
        elif equals and option.startswith("--"):
            result.append(f"{option}={files.with_real_paths(value)}")
        else:
            result.append(files.with_real_paths(word))
    return result
