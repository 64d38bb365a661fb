"""Follows a parsed script: variables, conditions, loops, pipes and redirections."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import glob
import posixpath
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from klamm.testcontainers.container import Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.syntax import Command, Part, Pipeline, Script, Statement, Word, parse
from klamm.tuples import NamedTuple

Write: TypeAlias = Callable[[bytes], object]
Program: TypeAlias = "Callable[[Shell, list[str], Streams], Awaitable[int]]"
"""A program gets its name and its arguments, and returns its exit status."""
_ASSIGNMENT: Final = re.compile(r"[A-Za-z_]\w*=", re.ASCII)
_FILE_UTILITIES: Final = ("mkdir", "touch", "sed")
_PATTERN: Final = re.compile(r"[*?]|\[.+\]")
_LOOP_PAUSE_S: Final = 0.002
"""The pause after each round of a loop, so that an endless loop does not block other containers."""
_DEPTH_MAX: Final = 20


class Streams(NamedTuple):
    """The standard streams of a command. The input may never end, so only a program that needs it may wait for it."""

    stdin: bytes | asyncio.StreamReader
    out: Write
    err: Write

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the input as it arrives."""
        if isinstance(self.stdin, bytes):
            yield self.stdin
            return
        while chunk := await self.stdin.read(65536):
            yield chunk

    async def read(self) -> bytes:
        """Wait for the end of the input, and return all of it."""
        return b"".join([chunk async for chunk in self.chunks()])


class Exit(Exception):
    """Ends the current shell with an exit status."""

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.status = status


class Break(Exception):
    """Ends the innermost loop."""


class Shell:
    """One shell process of a container. `programs` has all that it can run, by name or by absolute path."""

    def __init__(self, container: Container, programs: Mapping[str, Program], *, is_main: bool = False) -> None:
        """`is_main` is set for the container's own command, and not for `exec` or a health check."""
        self.container, self.programs, self.is_main = container, programs, is_main
        self.environ = {"HOSTNAME": container.hostname, "HOME": "/", "PATH": "/usr/bin:/bin", **container.environ}
        self.unexported: dict[str, str] = {}
        self.arguments = ["sh"]
        self.directory: str = container.config.get("WorkingDir") or "/"
        self.status = 0
        self.modes = frozenset[str]()
        """The active options of `set`, such as "errexit"."""
        self.jobs: list[asyncio.Task[int]] = []
        self._conditions = self._depth = 0

    def child(self) -> Shell:
        """Return a subshell, whose changes to variables do not affect this shell."""
        child = copy.copy(self)
        child.environ, child.unexported, child.jobs = dict(self.environ), dict(self.unexported), []
        return child

    def reset(self) -> None:
        """Turn a subshell into a new shell, which inherits only the exported variables and the directory."""
        self.unexported, self.modes, self._conditions = {}, frozenset(), 0

    def assign(self, name: str, value: str) -> None:
        (self.environ if name in self.environ else self.unexported)[name] = value

    def path(self, path: str) -> str:
        """Return the absolute form of a path."""
        return posixpath.normpath(posixpath.join("/", self.directory, path))

    def read(self, path: str) -> bytes:
        """Return the content of a file. Raises OSError."""
        path, container = self.path(path), self.container
        if path.startswith("/proc/net/tcp"):
            rows = (f"   0: 00000000:{port:04X} 00000000:0000 0A\n" for port in sorted(container.open_ports))
            return "".join(rows).encode()
        if match := re.fullmatch(r"/dev/tcp/(.*)/([0-9]+)", path):
            if (peer := container.find(match[1])) is None or int(match[2]) not in peer.open_ports:
                raise ConnectionRefusedError(0, "Connection refused")
            return b""
        return b"" if path == "/dev/null" else container.files.real(path).read_bytes()

    async def run_text(self, text: str, streams: Streams) -> int:
        """Run a script in this shell, and return its status."""
        if self._depth > _DEPTH_MAX:
            raise Refused("a shell script calls itself endlessly")
        self._depth += 1
        try:
            return await self._script(parse(text), streams)
        finally:
            self._depth -= 1

    async def run_process(self, work: Callable[[Shell], Awaitable[int]]) -> int:
        """Run `work` in a subshell, and return its exit status."""
        try:
            return await work(self.child())
        except Exit as end:
            return end.status
        except Break:
            return 0

    async def run(self, words: list[str], streams: Streams) -> int:
        """Run a program, or a script that was copied into the container. Raises Refused for any other."""
        path, name = self.path(words[0]), posixpath.basename(words[0])
        if "/" in words[0] and self.container.files.real(path).is_file():
            first_line = re.match(rb"#!.*sh (-[eux]+)", self.read(path))
            flags = [first_line[1].decode()] if first_line else []
            return await self.programs["sh"](self, ["sh", *flags, *words], streams)
        if (program := self.programs.get(path) or self.programs.get(name.removesuffix(".sh"))) is None:
            raise Refused(f"klamm's containers cannot run `{words[0][:80]}`. If a test needs it, use a real container")
        try:
            return await program(self, [name.removesuffix(".sh"), *words[1:]], streams)
        except OSError as error:
            if self.is_main and name not in _FILE_UTILITIES:  # a service has failed to start
                raise Refused(f"{name}: {error.strerror or error}") from None
            streams.err(f"{name}: {error.strerror or error}\n".encode())
            return 1

    async def _script(self, script: Script, streams: Streams) -> int:
        self.status = self.status if script else 0
        for statement in script:
            if statement.is_background:
                self.jobs.append(self.container.background(self.child()._job(statement, streams)))
                self.status = 0
            else:
                await self._statement(statement, streams)
        return self.status

    async def _job(self, statement: Statement, streams: Streams) -> int:
        return await self.run_process(lambda shell: shell._statement(statement, streams))

    async def _statement(self, statement: Statement, streams: Streams) -> int:
        for pipeline in statement.pipelines:
            if pipeline.operator == ("&&" if self.status else "||"):
                continue
            with self._as_condition(pipeline is not statement.pipelines[-1] or pipeline.is_negated):
                self.status = await self._pipeline(pipeline, streams)
                if self.status and "errexit" in self.modes and not self._conditions:
                    raise Exit(self.status)
        return self.status

    @contextlib.contextmanager
    def _as_condition(self, is_condition: bool = True) -> Iterator[None]:
        """Suspend `set -e`, which does not apply to conditions."""
        self._conditions += is_condition
        try:
            yield
        finally:
            self._conditions -= is_condition

    async def _pipeline(self, pipeline: Pipeline, streams: Streams) -> int:
        earlier = 0
        for command in pipeline.commands[:-1]:
            streams = streams._replace(stdin=await self._output([_alone(command)], streams))
            earlier = self.status or earlier
        status = await self._command(pipeline.commands[-1], streams) or earlier * ("pipefail" in self.modes)
        return int(not status) if pipeline.is_negated else status

    async def _output(self, script: Script, streams: Streams) -> bytes:
        output = bytearray()
        self.status = await self.run_process(lambda shell: shell._script(script, streams._replace(out=output.extend)))
        return bytes(output)

    async def _command(self, command: Command, streams: Streams) -> int:
        redirected = streams
        with contextlib.ExitStack() as files:
            for redirection in command.redirections:
                target = await self._text(redirection.target, streams)
                try:
                    redirected = self._redirect(redirection.operator, target, redirected, files)
                except OSError as error:
                    redirected.err(f"sh: {target}: {error.strerror}\n".encode())
                    return 1
            if command.kind == "simple":
                return await self._simple(command.words, redirected)
            with contextlib.suppress(Break) if command.kind in ("for", "while", "until") else contextlib.nullcontext():
                return await self._compound(command, redirected)
        return 0

    def _redirect(self, operator: str, target: str, streams: Streams, files: contextlib.ExitStack) -> Streams:
        if operator.startswith("<<"):
            return streams._replace(stdin=(f"{target}\n" if operator == "<<<" else target).encode())
        if operator == "<":
            return streams._replace(stdin=self.read(target))
        write: Write
        if operator.endswith("&") or target in ("/dev/stdout", "/dev/stderr"):
            write = streams.out if target in ("1", "/dev/stdout") else streams.err
        elif target == "/dev/null" or target.startswith("/dev/tcp/"):
            self.read(target)
            write = len
        else:
            path = self.container.files.writable(self.path(target))
            write = files.enter_context(open(path, "ab" if operator.endswith(">>") else "wb", buffering=0)).write  # noqa: SIM115
        return Streams(
            streams.stdin, streams.out if operator[0] == "2" else write, write if operator[0] in "2&" else streams.err
        )

    async def _compound(self, command: Command, streams: Streams) -> int:
        scripts, status = command.scripts, 0
        if command.kind == "(":
            return await self.run_process(lambda shell: shell._script(scripts[0], streams))
        if command.kind == "{":
            return await self._script(scripts[0], streams)
        if command.kind == "if":
            for condition, body in zip(scripts[::2], scripts[1::2], strict=False):
                if await self._holds(condition, streams):
                    return await self._script(body, streams)
            return await self._script(scripts[-1], streams) if len(scripts) % 2 else 0
        if command.kind == "for":
            name, *values = await self._fields(command.words, streams)
            for value in values:
                self.assign(name, value)
                status = await self._script(scripts[0], streams)
            return status
        while await self._holds(scripts[0], streams) == (command.kind == "while"):
            status = await self._script(scripts[1], streams)
            await asyncio.sleep(_LOOP_PAUSE_S)
        return status

    async def _holds(self, condition: Script, streams: Streams) -> bool:
        with self._as_condition():
            return not await self._script(condition, streams)

    async def _simple(self, words: Sequence[Word], streams: Streams) -> int:
        count = next((index for index, word in enumerate(words) if not _is_assignment(word)), len(words))
        if count == len(words):
            has_output = any(part.script is not None for word in words for part in word)
            for word in words:
                self.assign(*(await self._text(word, streams)).split("=", 1))
            return self.status if has_output else 0
        fields = await self._fields(words[count:], streams)
        if not count:
            return await self.run(fields, streams) if fields else 0
        assignments = [await self._text(word, streams) for word in words[:count]]
        return await self.run(["env", *assignments, *fields], streams)

    async def _fields(self, words: Sequence[Word], streams: Streams) -> list[str]:
        """Expand words. The value of an unquoted variable or command is split at whitespace."""
        fields: list[str] = []
        for word in words:
            if fields == ["export"] or (fields[:1] == ["export"] and _is_assignment(word)):
                fields.append(await self._text(word, streams))
            elif len(word) == 1 and word[0].variable == "@":
                fields += self.arguments[1:]
            else:
                has_pattern = any(_PATTERN.search(part.text or "*") for part in word if not part.is_quoted)
                has_pattern &= not any(_PATTERN.search(part.text) for part in word if part.is_quoted)
                for field in await self._split(word, streams):
                    fields += self._matching(field) if has_pattern and fields[:1] != ["[["] else [field]
        return fields

    def _matching(self, pattern: str) -> list[str]:
        """Return the paths that match a pattern, or the pattern itself if there are none."""
        if not _PATTERN.search(pattern):
            return [pattern]
        found = sorted(glob.glob(self.path(pattern).lstrip("/"), root_dir=self.container.files.root))
        paths = [
            f"/{each}" if pattern.startswith("/") else posixpath.relpath(f"/{each}", self.directory) for each in found
        ]
        return paths or [pattern]

    async def _split(self, word: Word, streams: Streams) -> list[str]:
        fields, current, exists = [], "", False
        for part in word:
            value = await self._value(part, streams)
            first, *others = [value] if part.is_quoted or part.text else re.split(r"\s+", value)
            current, exists = current + first, exists or part.is_quoted or bool(first)
            for other in others:
                fields += [current] * exists
                current, exists = other, bool(other)
        return fields + [current] * exists

    async def _text(self, word: Word, streams: Streams) -> str:
        return "".join([await self._value(part, streams) for part in word])

    async def _value(self, part: Part, streams: Streams) -> str:
        if part.script is not None:
            return (await self._output(part.script, streams)).decode(errors="replace").rstrip("\n")
        if not part.variable:
            return part.text
        given = " ".join(self.arguments[1:])
        special = {
            "PWD": self.directory,
            "?": str(self.status),
            "#": str(len(self.arguments) - 1),
            "@": given,
            "*": given,
        }
        numbered = {str(index): value for index, value in enumerate(self.arguments)}
        value = (self.unexported | self.environ | special | numbered).get(part.variable)
        if value is None and part.default is None and "nounset" in self.modes:
            streams.err(f"sh: {part.variable}: unbound variable\n".encode())
            raise Exit(1)
        return value or await self._text(part.default or [], streams)


def _alone(command: Command) -> Statement:
    return Statement([Pipeline("", False, [command])], False)


def _is_assignment(word: Word) -> bool:
    return not word[0].is_quoted and bool(_ASSIGNMENT.match(word[0].text))
