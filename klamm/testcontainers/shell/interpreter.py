"""Follows a parsed script: variables, conditions, loops, pipes and redirections."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import posixpath
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.tasks import spawn
from klamm.testcontainers.container import Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.output import now_s
from klamm.testcontainers.shell.arguments import is_integer
from klamm.testcontainers.shell.expansion import Expansion
from klamm.testcontainers.shell.streams import Break, Continue, Exit, Jump, Pipe, Return, Streams, Write, reader_of
from klamm.testcontainers.shell.syntax import ASSIGNMENT, Command, Pipeline, Redirection, Script, Statement, Word, parse

__all__ = ["Program", "Shell", "Streams", "Write"]

Program: TypeAlias = "Callable[[Shell, list[str], Streams], Awaitable[int]]"
"""A program gets its name and its arguments, and returns its exit status."""
_Saved: TypeAlias = dict[str, tuple[str | None, list[str] | None]]
"""The earlier entries of `environ` and `unexported`, for variables that are changed temporarily."""
_FILE_UTILITIES: Final = ("mkdir", "touch", "sed", "cat", "head", "tail", "wc", "sort", "cut", "awk")
_DECLARATIONS: Final = ("export", "local", "declare", "readonly")
_LOOPS: Final = ("for", "for ((", "while", "until")
_STANDARD_DESCRIPTORS: Final = ("0", "1", "2", "&")
_LOOP_PAUSE_S: Final = 0.002
"""The pause after each round of a loop, so that an endless loop does not block other containers."""
_COMPUTED: Final = ("SECONDS", "RANDOM", "BASH_SOURCE")
_DEPTH_MAX: Final = 20


class Shell:
    """One shell process of a container. `programs` has all that it can run, by name or by absolute path."""

    def __init__(self, container: Container, programs: Mapping[str, Program], *, is_main: bool = False) -> None:
        """`is_main` is set for the container's own command, and not for `exec` or a health check."""
        self.container, self.programs, self.is_main = container, programs, is_main
        self.environ = {
            "HOSTNAME": container.hostname,
            "HOME": "/",
            "PATH": "/usr/local/bin:/usr/bin:/bin",
            **container.environ,
        }
        self.unexported: dict[str, list[str]] = {}
        """The other variables. As in bash, a plain variable is an array with one element."""
        self.functions: dict[str, Script] = {}
        self.arguments = ["sh"]
        self.directory = container.spec.directory
        self.status = 0
        self.modes = frozenset[str]()
        """The active options of `set`, such as "errexit"."""
        self.jobs: dict[str, asyncio.Task[int]] = {}
        """The background jobs, by the process id that `$!` has shown."""
        self._locals: _Saved | None = None
        self._conditions = 0
        self._depth = 0
        self._began_s = now_s()

    def child(self) -> Shell:
        """Return a subshell, whose changes to variables do not affect this shell."""
        child = copy.copy(self)
        child.environ = dict(self.environ)
        child.unexported = dict(self.unexported)
        child.functions = dict(self.functions)
        child.jobs = {}
        child._locals = copy.copy(self._locals)
        return child

    def reset(self) -> None:
        """Turn a subshell into a new shell, which inherits only the exported variables and the directory."""
        self.unexported = {"IFS": [" \t\n"]}
        self.functions = {}
        self.modes = frozenset()
        self._locals = None
        self._conditions = 0

    def assign(self, name: str, value: str) -> None:
        if name == "SECONDS" and is_integer(value):
            self._began_s = now_s() - int(value)
        elif name in self.environ:
            self.environ[name] = value
        else:
            self.unexported[name] = [value, *self.unexported.get(name, [])[1:]]

    def assign_array(self, name: str, values: list[str]) -> None:
        self.unset(name)
        self.unexported[name] = values

    def unset(self, name: str) -> None:
        self.environ.pop(name, None)
        self.unexported.pop(name, None)

    def variables(self) -> dict[str, str]:
        computed = {
            "SECONDS": str(int(now_s() - self._began_s)),
            "RANDOM": str(int.from_bytes(SystemEntropy().uuid()) % 32768),
            "BASH_SOURCE": self.arguments[0],
        }
        return computed | {name: values[0] for name, values in self.unexported.items() if values} | self.environ

    def values_of(self, name: str) -> list[str]:
        """Return the elements of a variable. An unset variable has none."""
        if name in ("@", "*"):
            return self.arguments[1:]
        if name.isdecimal():
            return self.arguments[int(name) : int(name) + 1]
        plain = self.environ | {"PWD": self.directory, "?": str(self.status), "#": str(len(self.arguments) - 1)}
        if name in plain:
            return [plain[name]]
        if name in _COMPUTED:
            return [self.variables()[name]]
        return self.unexported.get(name, [])

    def blanks(self) -> str:
        """Return the whitespace in IFS."""
        return "".join(filter(str.isspace, self.variables().get("IFS", " \t\n")))

    def separator(self) -> re.Pattern[str]:
        """Return what separates two fields: another character of IFS with the blanks around it, or only blanks."""
        blank = _one_of(self.blanks())
        other = _one_of("".join(self.variables().get("IFS", "").split()))
        return re.compile(f"{blank}*{other}{blank}*|{blank}+")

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
        return await self._nested(parse(text), streams._replace(stdin=streams.reader()))

    async def _nested(self, script: Script, streams: Streams) -> int:
        """Run a file or a function."""
        if self._depth > _DEPTH_MAX:
            raise Refused("a shell script calls itself endlessly")
        self._depth += 1
        try:
            return await self._script(script, streams)
        except Return as end:
            return end.status
        finally:
            self._depth -= 1

    async def run_process(self, work: Callable[[Shell], Awaitable[int]]) -> int:
        """Run `work` in a subshell, and return its exit status."""
        try:
            return await work(self.child())
        except Jump as end:
            return end.status

    async def output_of(self, script: Script, streams: Streams) -> str:
        """Run the script in `$(...)`."""
        output = bytearray()
        self.status = await self.run_process(lambda shell: shell._script(script, streams._replace(out=output.extend)))
        return output.decode(errors="replace").rstrip("\n")

    async def run(self, words: list[str], streams: Streams) -> int:
        """Run a program, or a script that was copied into the container. Raises Refused for any other."""
        path, name = self.path(words[0]), posixpath.basename(words[0])
        if "/" in words[0] and self.container.files.real(path).is_file():
            first_line = re.match(rb"#!.*sh (-[eux]+)", self.read(path))
            flags = [first_line[1].decode()] if first_line else []
            return await self.programs["sh"](self, ["sh", *flags, *words], streams)
        if (program := self.programs.get(path) or self.programs.get(name.removesuffix(".sh"))) is None:
            for folder in self.environ.get("PATH", "").split(":"):
                if "/" not in words[0] and self.container.files.real(self.path(f"{folder}/{name}")).is_file():
                    return await self.run([f"{folder}/{name}", *words[1:]], streams)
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
                process_id = str(max(map(int, self.jobs), default=99) + 1)
                job = self.child()._job(statement, streams._replace(stdin=b""))
                self.jobs[process_id] = self.container.background(job)
                self.assign("!", process_id)
                self.status = 0
            else:
                await self._statement(statement, streams)
        return self.status

    async def _job(self, statement: Statement, streams: Streams) -> int:
        try:
            return await self.run_process(lambda shell: shell._statement(statement, streams))
        except Refused as error:
            if self.is_main:
                raise
            self.container.warn(str(error))  # a job of `exec` must not stop the broker
            return 127

    async def _statement(self, statement: Statement, streams: Streams) -> int:
        for index, pipeline in enumerate(statement.pipelines):
            if pipeline.operator == ("&&" if self.status else "||"):
                continue
            with self._as_condition(pipeline is not statement.pipelines[-1] or pipeline.is_negated):
                try:
                    self.status = await self._pipeline(pipeline, streams)
                except Refused as error:
                    if not _ignores_failure(statement.pipelines[index + 1 :]):
                        raise
                    self.container.warn(f"{error}. The script ignores that failure")
                    self.status = 127
                # A loop or an `if` has the status of its last command, to which `set -e` has already been applied.
                if pipeline.commands[1:] or pipeline.commands[0].kind in ("simple", "(", "((", "[["):
                    self._apply_errexit(self.status)
        return self.status

    def _apply_errexit(self, status: int) -> None:
        if status and "errexit" in self.modes and not self._conditions:
            raise Exit(status)

    @contextlib.contextmanager
    def _as_condition(self, is_condition: bool = True) -> Iterator[None]:
        """Suspend `set -e`, which does not apply to conditions."""
        self._conditions += is_condition
        try:
            yield
        finally:
            self._conditions -= is_condition

    async def _pipeline(self, pipeline: Pipeline, streams: Streams) -> int:
        if pipeline.commands[1:]:
            status = await self._piped(pipeline.commands, streams)
        else:
            status = await self._command(pipeline.commands[0], streams)
        return int(not status) if pipeline.is_negated else status

    async def _piped(self, commands: list[Command], streams: Streams) -> int:
        """Run the commands of a pipeline at the same time, each in a subshell."""
        *earlier, last = commands
        if not earlier:
            return await self.run_process(lambda shell: shell._command(last, streams))
        pipe = Pipe()

        async def write() -> int | Refused:
            with contextlib.closing(pipe):
                try:
                    return await self._piped(earlier, streams._replace(out=pipe.write))
                except Refused as error:
                    pipe.reader.set_exception(error)  # the reader must not take the output for complete
                    return error

        writing = spawn(write(), "run a pipeline")
        try:
            await asyncio.sleep(0)  # let the writer begin
            status = await self._piped([last], streams._replace(stdin=pipe.reader))
            pipe.close()
            result = await writing
        finally:
            writing.cancel()
            await asyncio.wait([writing])
        if isinstance(result, Refused):
            raise result
        if "pipefail" in self.modes:
            return status or result
        return status

    async def _command(self, command: Command, streams: Streams) -> int:
        redirected = streams
        for redirection in command.redirections:
            target = await Expansion(self, streams).text(redirection.target)
            try:
                redirected = self._redirect(redirection, target, redirected)
            except OSError as error:
                redirected.err(f"sh: {target}: {error.strerror}\n".encode())
                self._apply_errexit(1)
                return 1
        if _only_checks_port(command):
            return 0
        if command.kind == "simple":
            return await self._simple(command.words, redirected)
        if command.kind in _LOOPS:
            return await self._loop(command, redirected)
        return await self._compound(command, redirected)

    def _redirect(self, redirection: Redirection, target: str, streams: Streams) -> Streams:
        descriptor = redirection.descriptor
        operator = redirection.operator
        is_port = target.startswith("/dev/tcp/")
        is_copy = operator.endswith("&")
        if descriptor not in _STANDARD_DESCRIPTORS:
            if is_port:
                self.read(target)
            elif not (is_copy and target == "-"):
                raise Refused("klamm's containers support other file descriptors only as in `3<>/dev/tcp/HOST/PORT`")
            return streams
        if is_copy and (operator == "<&" or target not in ("1", "2")):
            raise Refused(f"klamm's containers do not support `{operator}` with other file descriptors")
        if operator.startswith("<<"):
            text = f"{target}\n" if operator == "<<<" else target
            return streams._replace(stdin=reader_of(text.encode()))
        if operator.startswith("<"):
            return streams._replace(stdin=reader_of(self.read(target)))
        write: Write
        if is_copy or target in ("/dev/stdout", "/dev/stderr"):
            write = streams.out if target in ("1", "/dev/stdout") else streams.err
        elif target == "/dev/null" or is_port:
            self.read(target)
            write = _discard
        else:
            path = self.container.files.writable(self.path(target))
            path.open("ab" if operator == ">>" else "wb").close()
            write = partial(_append, path)
        if descriptor in ("1", "&"):
            streams = streams._replace(out=write)
        if descriptor in ("2", "&"):
            streams = streams._replace(err=write)
        return streams

    async def _compound(self, command: Command, streams: Streams) -> int:
        scripts = command.scripts
        expansion = Expansion(self, streams)
        match command.kind:
            case "(":
                return await self.run_process(lambda shell: shell._script(scripts[0], streams))
            case "{":
                return await self._script(scripts[0], streams)
            case "((":
                return 0 if await expansion.number(command.words[0]) else 1
            case "[[":
                return await self.run(["[[", *[await expansion.text(word) for word in command.words], "]]"], streams)
            case "function":
                self.functions[await expansion.text(command.words[0])] = scripts[0]
            case "if":
                for condition, body in zip(scripts[::2], scripts[1::2], strict=False):
                    if await self._holds(condition, streams):
                        return await self._script(body, streams)
                if len(scripts) % 2:
                    return await self._script(scripts[-1], streams)
            case "case":
                subject = await expansion.text(command.words[0])
                for patterns, body in zip(command.patterns, scripts, strict=True):
                    for pattern in patterns:
                        if fnmatchcase(subject, await expansion.pattern(pattern)):
                            return await self._script(body, streams)
            case _:
                raise Refused(f"klamm's containers do not support `{command.kind}`")
        return 0

    async def _loop(self, command: Command, streams: Streams) -> int:
        body = command.scripts[-1]
        expansion = Expansion(self, streams)
        status = 0
        try:
            if command.kind == "for":
                name = await expansion.text(command.words[0])
                for value in await expansion.fields(command.words[1:]):
                    self.assign(name, value)
                    status = await self._round(body, streams)
            elif command.kind == "for ((":
                start, condition, step = command.words
                await expansion.number(start)
                while await expansion.number(condition):
                    status = await self._round(body, streams)
                    await expansion.number(step)
            else:
                while await self._holds(command.scripts[0], streams) == (command.kind == "while"):
                    status = await self._round(body, streams)
        except Break:
            return 0
        return status

    async def _round(self, body: Script, streams: Streams) -> int:
        try:
            status = await self._script(body, streams)
        except Continue:
            status = 0
        await asyncio.sleep(_LOOP_PAUSE_S)
        return status

    async def _holds(self, condition: Script, streams: Streams) -> bool:
        with self._as_condition():
            return not await self._script(condition, streams)

    async def _simple(self, words: Sequence[Word], streams: Streams) -> int:
        expansion = Expansion(self, streams)
        count = next((index for index, word in enumerate(words) if not _assignment(word)), len(words))
        if count == len(words):
            for word in words:
                await self._assign_word(word, expansion)
            has_command = any(part.script is not None for word in words for part in word)
            return self.status if has_command else 0
        if [_literal(word) for word in words[:2]] == ["export", "-n"]:
            for name in self.environ.keys() & await expansion.fields(words[2:]):
                self.assign_array(name, [self.environ[name]])
            return 0
        if (keyword := _literal(words[0])) in _DECLARATIONS:
            for word in words[1:]:
                await self._declare(keyword, word, expansion)
            return 0
        fields = await expansion.fields(words[count:])
        with self._restoring() as saved:
            for word in words[:count]:
                name, _, value = (await expansion.text(word)).partition("=")
                self._save(name, saved)
                self.environ[name] = value
            if not fields:
                return 0
            if fields[0] in self.functions:
                return await self._call(fields, streams)
            return await self.run(fields, streams)

    async def _assign_word(self, word: Word, expansion: Expansion) -> None:
        match = _assignment(word)
        assert match is not None
        name, plus = match.groups()
        earlier = self.values_of(name) if plus else []
        if (elements := word[-1].elements) is not None:
            self.assign_array(name, earlier + await expansion.fields(elements))
        else:
            value = (await expansion.text(word))[match.end() :]
            self.assign(name, "".join(earlier[:1]) + value)

    async def _declare(self, keyword: str, word: Word, expansion: Expansion) -> None:
        """Apply one argument of `export`, `local`, `declare` or `readonly`."""
        saved = self._locals if keyword in ("local", "declare") else None
        match = _assignment(word)
        for field in [match[1]] if match else await expansion.fields([word]):
            if field in ("-a", "-r"):
                continue
            if field.startswith("-"):
                raise Refused(f"klamm's containers cannot run `{keyword} {field[:30]}`")
            name, equals, value = field.partition("=")
            if saved is not None:
                self._save(name, saved)
            if match:
                await self._assign_word(word, expansion)
            elif equals:
                self.assign(name, value)
            elif saved is not None:
                self.unset(name)
            if keyword == "export" and len(self.unexported.get(name, [])) == 1:
                (self.environ[name],) = self.unexported.pop(name)

    async def _call(self, words: list[str], streams: Streams) -> int:
        outer_arguments = self.arguments
        outer_locals = self._locals
        with self._restoring() as saved:
            self.arguments = [outer_arguments[0], *words[1:]]
            self._locals = saved
            try:
                return await self._nested(self.functions[words[0]], streams)
            finally:
                self.arguments = outer_arguments
                self._locals = outer_locals

    def _save(self, name: str, saved: _Saved) -> None:
        saved.setdefault(name, (self.environ.get(name), self.unexported.get(name)))

    @contextlib.contextmanager
    def _restoring(self) -> Iterator[_Saved]:
        """Restore the variables that `_save` adds to the result."""
        saved: _Saved = {}
        try:
            yield saved
        finally:
            for name, (exported, unexported) in saved.items():
                self.unset(name)
                if exported is not None:
                    self.environ[name] = exported
                if unexported is not None:
                    self.unexported[name] = unexported


def _append(path: Path, data: bytes) -> None:
    """Open the file for each write, because a background job can outlive its command's redirection."""
    with path.open("ab") as file:
        file.write(data)


def _discard(data: bytes) -> None:
    pass


def _one_of(characters: str) -> str:
    """Return a regular expression for any of the characters. Without characters, it matches nothing."""
    return f"[{re.escape(characters)}]" if characters else r"[^\s\S]"


def _literal(word: Word) -> str:
    return word[0].text if len(word) == 1 else ""


def _assignment(word: Word) -> re.Match[str] | None:
    return None if word[0].is_quoted else ASSIGNMENT.match(word[0].text)


def _ignores_failure(following: Sequence[Pipeline]) -> bool:
    """Return whether a failure leads to `|| true` or `|| echo ...`, as in `a && echo yes || echo no`.

    Any other fallback may retry forever, or hide the cause.
    """
    fallback = next((each.commands[0] for each in following if each.operator == "||"), None)
    if fallback is None or fallback.kind != "simple":
        return False
    return any(_literal(word) in ("true", ":", "echo") for word in fallback.words[:1])


def _only_checks_port(command: Command) -> bool:
    """Return whether a command is like `exec 3<>/dev/tcp/kafka/9092`, which leaves the standard streams alone."""
    is_bare_exec = command.kind == "simple" and [_literal(word) for word in command.words] == ["exec"]
    return is_bare_exec and all(each.descriptor not in _STANDARD_DESCRIPTORS for each in command.redirections)
