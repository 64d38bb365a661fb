"""The shell's own commands, and the few utilities that start scripts and checks use. Other options are refused."""

from __future__ import annotations

import asyncio
import getopt
import operator
import re
from collections.abc import Callable, Mapping
from typing import Final

from klamm.http.client import HttpClient
from klamm.http.message import Request
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.system.text_files import decode_text
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.interpreter import Break, Exit, Program, Shell, Streams

_CURL_TIMEOUT_MS: Final = 30_000
_MODES: Final = {"e": "errexit", "u": "nounset"}
_UNITS_S: Final = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}
_COMPARISONS: Final[Mapping[str, Callable[[int, int], bool]]] = {
    f"-{name}": getattr(operator, name) for name in ("eq", "ne", "lt", "le", "gt", "ge")
}


def options(words: list[str], letters: str, *names: str) -> tuple[dict[str, str], list[str]]:
    """Split a program's arguments into its options and the rest, as `getopt` does. Raises Refused."""
    try:
        found, rest = getopt.gnu_getopt(words[1:], letters, list(names))
    except getopt.GetoptError as error:
        raise Refused(f"klamm's containers cannot run `{words[0]}`: {error.msg}") from None
    return dict(found), rest


def _only(words: list[str], form: str) -> Refused:
    return Refused(f"klamm's containers can run `{words[0]}` only as in `{form}`")


def returning(status: int) -> Program:
    """Return a program that only exits with `status`."""

    async def run(shell: Shell, words: list[str], streams: Streams) -> int:
        return status

    return run


async def forever() -> int:
    """Wait until the container stops."""
    return await asyncio.Future[int]()


# -- the shell --


async def _sh(shell: Shell, words: list[str], streams: Streams) -> int:
    flags, rest = list[str](), words[1:]
    while rest and rest[0].startswith("--"):
        if (option := rest.pop(0)) not in ("--login", "--noprofile", "--norc", "--"):
            raise Refused(f"klamm's containers cannot run `{words[0]}` with {option[:30]}")
    while rest and (rest[0].startswith("-") or (flags[-1:] and flags[-1].endswith("o"))):
        flags.append(rest.pop(0))

    async def run(child: Shell) -> int:
        child.reset()
        await _set(child, ["set", *(re.sub("[cl]", "", each) if each[0] == "-" else each for each in flags)], streams)
        if not rest:
            return await child.run_text(decode_text(await streams.read()), streams._replace(stdin=b""))
        if any(each[0] == "-" and "c" in each for each in flags):
            child.arguments = rest[1:] or words[:1]
            return await child.run_text(rest[0], streams)
        child.arguments = rest
        return await _source(child, [".", *rest], streams)

    return await shell.run_process(run)


async def _source(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 2:
        raise _only(words, ". FILE")
    try:
        content = shell.read(words[1])
    except OSError:  # it may be one of the image's own scripts
        return await shell.run(words[1:], streams)
    if b"\0" in content or re.match(rb"#!(?!.*\b(ba|da|a)?sh\b)", content):
        raise Refused(f"klamm's containers cannot run `{words[1]}`, which is not a shell script")
    return await shell.run_text(decode_text(content), streams)


async def _exec(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 2:
        raise _only(words, "exec PROGRAM")
    raise Exit(await shell.run(words[1:], streams))


async def _exit(shell: Shell, words: list[str], streams: Streams) -> int:
    raise Exit(int(words[1]) % 256 if words[1:] and words[1].isdecimal() else shell.status)


async def _break(shell: Shell, words: list[str], streams: Streams) -> int:
    raise _only(words, "break") if words[1:] else Break


async def _export(shell: Shell, words: list[str], streams: Streams) -> int:
    for name, equals, value in (word.partition("=") for word in words[1:]):
        earlier = shell.unexported.pop(name, None)
        if equals or earlier is not None:
            shell.environ[name] = value if equals else earlier or ""
    return 0


async def _unset(shell: Shell, words: list[str], streams: Streams) -> int:
    for name in words[1:]:
        shell.environ.pop(name, None)
        shell.unexported.pop(name, None)
    return 0


async def _set(shell: Shell, words: list[str], streams: Streams) -> int:
    is_on = True
    for word in words[1:]:
        if not re.fullmatch("[-+][euxvo]*|errexit|nounset|pipefail|xtrace", word):
            raise _only(words, "set -eux -o pipefail")
        modes = {word}
        if word[0] in "-+":
            is_on, modes = word[0] == "-", {mode for letter, mode in _MODES.items() if letter in word}
        shell.modes = shell.modes | modes if is_on else shell.modes - modes
    return 0


async def _cd(shell: Shell, words: list[str], streams: Streams) -> int:
    shell.directory = shell.path(words[-1] if words[1:] else "/")
    return 0


async def _env(shell: Shell, words: list[str], streams: Streams) -> int:
    async def run(child: Shell) -> int:
        rest = words[1:]
        while rest and "=" in rest[0]:
            name, _, child.environ[name] = rest.pop(0).partition("=")
        if rest:
            return await child.run(rest, streams)
        streams.out("".join(f"{name}={value}\n" for name, value in child.environ.items()).encode())
        return 0

    return await shell.run_process(run)


async def _wait(shell: Shell, words: list[str], streams: Streams) -> int:
    await asyncio.gather(*shell.jobs)
    return 0


async def _sleep(shell: Shell, words: list[str], streams: Streams) -> int:
    if (seconds := _seconds(" ".join(words[1:]))) is None:
        raise _only(words, "sleep 0.5")
    await (shell.container.sleep(seconds) if shell.is_main else asyncio.sleep(seconds))
    return 0


async def _timeout(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 3 or (seconds := _seconds(words[1])) is None:
        raise _only(words, "timeout 10 PROGRAM")
    try:
        return await asyncio.wait_for(shell.run_process(lambda child: child.run(words[2:], streams)), seconds or None)
    except TimeoutError:
        return 124


def _seconds(text: str) -> float | None:
    match = re.fullmatch(r"(\d*\.?\d+|infinity|inf)([smhd]?)", text, re.ASCII)
    return match and min(float(match[1]) * _UNITS_S[match[2]], 1e9)


async def _tail(shell: Shell, words: list[str], streams: Streams) -> int:
    if words[1:] != ["-f", "/dev/null"]:
        raise _only(words, "tail -f /dev/null")
    return await _sleep(shell, ["sleep", "infinity"], streams)


async def _test(shell: Shell, words: list[str], streams: Streams) -> int:
    rest = words[1:] if words[0] == "test" else words[1:-1]
    is_negated = rest[:1] == ["!"]
    match rest[is_negated:]:
        case ["-f" | "-e" | "-d" | "-r" | "-s" | "-x" as kind, path]:
            real = shell.container.files.real(shell.path(path))
            results = {"-f": real.is_file(), "-d": real.is_dir(), "-s": real.exists() and real.stat().st_size > 0}
            holds = results.get(kind, real.exists())
        case ["-z" | "-n" as kind, text]:
            holds = bool(text) == (kind == "-n")
        case [left, "=" | "==" | "!=" as kind, right] if words[0] != "[[" or not re.search("[*?[]", right):
            holds = (left == right) == (kind != "!=")
        case [left, kind, right] if kind in _COMPARISONS and left.isdecimal() and right.isdecimal():
            holds = _COMPARISONS[kind](int(left), int(right))
        case [] | [_] as text_only:
            holds = any(text_only)
        case _:
            raise _only(words, "[ ! -f FILE ], or with one comparison")
    return int(holds == is_negated)


# -- text --


def _unescaped(text: str) -> str:
    return re.sub(r"\\([nt\\])", lambda match: {"n": "\n", "t": "\t"}.get(match[1], match[1]), text)


async def _echo(shell: Shell, words: list[str], streams: Streams) -> int:
    flags = words[1] if words[1:] and re.fullmatch("-[en]+", words[1]) else ""
    text = " ".join(words[1 + bool(flags) :]) + ("" if "n" in flags else "\n")
    streams.out((_unescaped(text) if "e" in flags else text).encode())
    return 0


async def _printf(shell: Shell, words: list[str], streams: Streams) -> int:
    form, values = _unescaped("".join(words[1:2])), words[2:]
    if "%" in form.replace("%s", ""):
        raise _only(words, "printf '%s\\n' TEXT")
    while True:
        streams.out(re.sub("%s", lambda _: values.pop(0) if values else "", form).encode())
        if not values or "%s" not in form:
            return 0


async def _input(shell: Shell, name: str, paths: list[str], streams: Streams) -> bytes | None:
    """Return the content of the files, or the standard input if there are none. None means that one is missing."""
    try:
        return b"".join(map(shell.read, paths)) if paths else await streams.read()
    except OSError as error:
        streams.err(f"{name}: {' '.join(paths)}: {error.strerror}\n".encode())
        return None


async def _cat(shell: Shell, words: list[str], streams: Streams) -> int:
    content = await _input(shell, "cat", options(words, "")[1], streams)
    streams.out(content or b"")
    return int(content is None)


def _pattern(text: str, *, is_extended: bool = False, flags: int = 0) -> re.Pattern[bytes]:
    """Compile a POSIX regular expression. In the basic syntax, `+?|(){}` are special only after a backslash."""
    if not is_extended:
        text = re.sub(r"\\([+?|(){}])|([+?|(){}])|(\\.)", lambda m: m[1] or m[3] or f"\\{m[2]}", text)
    try:
        if "[:" not in text:
            return re.compile(text.encode(), flags)
    except re.error:
        pass
    raise Refused("klamm's containers cannot read a regular expression of `grep` or `sed`")


async def _grep(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "qivcwxEF")
    if not rest:
        raise _only(words, "grep PATTERN FILE")
    text = re.escape(rest[0]) if "-F" in given else rest[0]
    pattern = _pattern(text, is_extended=bool(given.keys() & {"-E", "-F"}), flags=re.IGNORECASE * ("-i" in given))
    if "-w" in given:
        pattern = re.compile(rb"(?<!\w)(?:%b)(?!\w)" % pattern.pattern, pattern.flags)
    if (content := await _input(shell, "grep", rest[1:], streams)) is None:
        return 2
    matches = pattern.fullmatch if "-x" in given else pattern.search
    lines = [line + b"\n" for line in content.splitlines() if bool(matches(line)) != ("-v" in given)]
    streams.out(b"" if "-q" in given else b"%d\n" % len(lines) if "-c" in given else b"".join(lines))
    return int(not lines)


async def _sed(shell: Shell, words: list[str], streams: Streams) -> int:
    flags = set(words[1:-2])
    match = re.fullmatch("/(.+?)/(?:,/(.+)/)?d", words[-2]) if flags - {"-E", "-r"} == {"-i"} else None
    if match is None:
        raise _only(words, "sed -i [-E] /PATTERN/[,/PATTERN/]d FILE")
    if shell.container.files.real(path := shell.path(words[-1])).is_file():
        first, *last = (_pattern(text, is_extended=len(flags) > 1) for text in match.groups() if text)
        kept, is_in_range = [], False
        for line in shell.read(path).splitlines(keepends=True):
            if is_in_range:
                is_in_range = not last[0].search(line)
            elif first.search(line):
                is_in_range = bool(last)
            else:
                kept.append(line)
        shell.container.files.writable(path).write_bytes(b"".join(kept))
    elif path not in shell.programs:  # the modules only remove checks from the image's scripts
        raise Refused(f"klamm's containers lack the image's file {path}, so `sed` cannot change it")
    return 0


async def _print_column(streams: Streams, separator: bytes | None, number: int) -> int:
    for line in (await streams.read()).splitlines():
        streams.out(b"".join(line.split(separator)[number - 1 : number]) + b"\n")
    return 0


async def _awk(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) != 2 or not (match := re.fullmatch(r"\s*\{\s*print \$([1-9])\s*\}\s*", words[1])):
        raise _only(words, "awk '{print $2}'")
    return await _print_column(streams, None, int(match[1]))


async def _cut(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "d:f:")
    if rest or not re.fullmatch("[1-9]", given.get("-f", "")):
        raise _only(words, "cut -d' ' -f1")
    return await _print_column(streams, (given.get("-d") or "\t").encode(), int(given["-f"]))


# -- files and the network --


async def _mkdir(shell: Shell, words: list[str], streams: Streams) -> int:
    for path in options(words, "p")[1]:
        shell.container.files.writable(shell.path(path)).mkdir(exist_ok=True)
    return 0


async def _touch(shell: Shell, words: list[str], streams: Streams) -> int:
    for path in options(words, "")[1]:
        shell.container.files.writable(shell.path(path)).touch()
    return 0


async def _hostname(shell: Shell, words: list[str], streams: Streams) -> int:
    is_address = bool(options(words, "iIfs")[0].keys() & {"-i", "-I"})
    streams.out(f"{shell.container.ip if is_address else shell.container.hostname}\n".encode())
    return 0


async def _nc(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "vzw:")
    if len(rest) != 2 or ("-z" not in given and (await streams.read()).strip() != b"ruok"):
        raise _only(words, "nc -z HOST PORT")
    if await _input(shell, "nc", [f"/dev/tcp/{rest[0]}/{rest[1]}"], streams) is None:
        return 1
    streams.out(b"" if "-z" in given else b"imok")
    return 0


async def _curl(shell: Shell, words: list[str], streams: Streams) -> int:
    """Send a GET request to one of klamm's containers, as a health check does."""
    given, rest = options(words, "fsSo:", "fail", "silent", "show-error", "output=")
    url = re.fullmatch(r"(?:http://)?([\w.-]+):([0-9]+)(/[!-~]*)?", " ".join(rest), re.ASCII)
    output = given.get("-o", given.get("--output"))
    if url is None or output not in (None, "/dev/null"):
        raise _only(words, "curl -fsS -o /dev/null http://HOST:PORT/PATH")
    client = HttpClient(TcpNetwork(), SystemClock(asyncio.get_running_loop()), _CURL_TIMEOUT_MS)
    try:
        response = await client.send(*shell.container.ports.address(url[1], int(url[2])), Request("GET", url[3] or "/"))
    except OSError as error:
        streams.err(f"curl: (7) {error}\n".encode())
        return 7
    if response.status >= 400 and given.keys() & {"-f", "--fail"}:
        return 22
    streams.out(b"" if output else response.body)
    return 0


UTILITIES: Final[Mapping[str, Program]] = {
    **dict.fromkeys(("sh", "bash"), _sh),
    **dict.fromkeys((".", "source"), _source),
    **dict.fromkeys(("test", "[", "[["), _test),
    # Files have no modes or owners.
    **dict.fromkeys(("true", ":", "chmod", "chown"), returning(0)),
    "false": returning(1),
    **{
        program.__name__.removeprefix("_"): program
        for program in (
            _exec, _exit, _break, _export, _unset, _set, _cd, _env, _wait, _sleep, _tail, _echo, _printf, _cat, _grep,
            _sed, _awk, _cut, _mkdir, _touch, _hostname, _nc, _curl, _timeout,
        )
    },
}  # fmt: skip
