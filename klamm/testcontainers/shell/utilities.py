"""The shell's own commands, and the few utilities that start scripts and checks use. Other options are refused."""

from __future__ import annotations

import asyncio
import operator
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from itertools import zip_longest
from typing import Final

from klamm.system.text_files import decode_text
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell import network, text
from klamm.testcontainers.shell.arguments import is_integer, only, options, seconds
from klamm.testcontainers.shell.interpreter import Program, Shell
from klamm.testcontainers.shell.streams import Break, Continue, Exit, Return, Streams, read_line

_MODES: Final = {"e": "errexit", "u": "nounset"}
_COMPARISONS: Final[Mapping[str, Callable[[int, int], bool]]] = {
    f"-{name}": getattr(operator, name) for name in ("eq", "ne", "lt", "le", "gt", "ge")
}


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
    rest = words[1:]
    flags: list[str] = []
    letters = ""
    while rest and rest[0].startswith("-"):
        option = rest.pop(0)
        if option == "--":
            break
        if option in ("--login", "--noprofile", "--norc"):
            continue
        if option.startswith("--"):
            raise Refused(f"klamm's containers cannot run `{words[0]}` with {option[:30]}")
        letters += option
        flags.append(re.sub("[cls]", "", option))
        if "o" in option and rest:
            flags.append(rest.pop(0))

    async def run(child: Shell) -> int:
        child.reset()
        await _set(child, ["set", *flags], streams)
        if "c" in letters:
            if not rest:
                raise only(words, "sh -c SCRIPT")
            child.arguments = rest[1:] or words[:1]
            return await child.run_text(rest[0], streams)
        if "s" in letters or not rest:
            child.arguments = [words[0], *rest]
            return await child.run_text(decode_text(await streams.reader().read()), streams._replace(stdin=b""))
        child.arguments = rest
        return await _source(child, [".", *rest], streams)

    return await shell.run_process(run)


async def _source(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 2:
        raise only(words, ". FILE")
    try:
        content = shell.read(words[1])
    except OSError:  # it may be one of the image's own scripts
        return await shell.run(words[1:], streams)
    if b"\0" in content or re.match(rb"#!(?!.*\b(ba|da|a)?sh\b)", content):
        raise Refused(f"klamm's containers cannot run `{words[1]}`, which is not a shell script")
    return await shell.run_text(decode_text(content), streams)


async def _exec(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 2:
        raise only(words, "exec PROGRAM")
    raise Exit(await shell.run(words[1:], streams))


async def _exit(shell: Shell, words: list[str], streams: Streams) -> int:
    status = shell.status
    if words[1:]:
        status = int(words[1]) % 256 if is_integer(words[1]) else 2
    raise Return(status) if words[0] == "return" else Exit(status)


async def _break(shell: Shell, words: list[str], streams: Streams) -> int:
    if words[1:]:
        raise only(words, words[0])
    raise Continue if words[0] == "continue" else Break


async def _shift(shell: Shell, words: list[str], streams: Streams) -> int:
    count = " ".join(words[1:]) or "1"
    if not is_integer(count) or not 0 <= int(count) < len(shell.arguments):
        return 1
    shell.arguments = [shell.arguments[0], *shell.arguments[1 + int(count) :]]
    return 0


async def _read(shell: Shell, words: list[str], streams: Streams) -> int:
    given, names = options(words, "ra:")
    line = (await read_line(streams.reader())).decode(errors="replace")
    if "\\" in line and "-r" not in given:
        raise Refused("klamm's containers need `read -r` for a line with a backslash")
    content = line.removesuffix("\n").strip(shell.blanks())
    fields = shell.separator().split(content)
    if not fields[-1]:
        fields.pop()
    if "-a" in given:
        shell.assign_array(given["-a"], fields)
    else:
        names = names or ["REPLY"]
        if len(fields) > len(names):  # the last variable gets the rest of the line
            fields = shell.separator().split(content, len(names) - 1) if names[1:] else [content]
        for name, value in zip_longest(names, fields, fillvalue=""):
            shell.assign(name, value)
    return 0 if line.endswith("\n") else 1


async def _trap(shell: Shell, words: list[str], streams: Streams) -> int:
    """Accept a handler for signals. It never runs, because klamm stops a container's broker itself."""
    if not all(re.fullmatch("(SIG)?(TERM|INT|HUP|QUIT)", name) for name in words[2:]):
        raise only(words, "trap COMMAND TERM INT")
    return 0


async def _unset(shell: Shell, words: list[str], streams: Streams) -> int:
    given, names = options(words, "vf")
    for name in names:
        if "-f" in given:
            shell.functions.pop(name, None)
        else:
            shell.unset(name)
    return 0


async def _set(shell: Shell, words: list[str], streams: Streams) -> int:
    if words[1:2] == ["--"]:
        shell.arguments = [shell.arguments[0], *words[2:]]
        return 0
    is_on = True
    for word in words[1:]:
        if not re.fullmatch("[-+][eEumxvo]*|errexit|nounset|pipefail|xtrace", word):
            raise only(words, "set -eux -o pipefail")
        modes = {word}
        if word[0] in "-+":
            is_on = word[0] == "-"
            modes = {mode for letter, mode in _MODES.items() if letter in word}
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
    given, process_ids = options(words, "n")
    if "-n" in given and shell.jobs and not process_ids:
        await asyncio.wait(shell.jobs.values(), return_when=asyncio.FIRST_COMPLETED)
        finished = next(process_id for process_id, job in shell.jobs.items() if job.done())
        return await shell.jobs.pop(finished)
    if not process_ids:
        await asyncio.gather(*shell.jobs.values())
    status = 0
    for process_id in process_ids:
        if process_id not in shell.jobs:
            raise only(words, "wait $!")
        status = await shell.jobs[process_id]
    return status


async def _sleep(shell: Shell, words: list[str], streams: Streams) -> int:
    if (time_s := seconds(" ".join(words[1:]))) is None:
        raise only(words, "sleep 0.5")
    await (shell.container.sleep(time_s) if shell.is_main else asyncio.sleep(time_s))
    return 0


async def _timeout(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) < 3 or (time_s := seconds(words[1])) is None:
        raise only(words, "timeout 10 PROGRAM")
    try:
        return await asyncio.wait_for(shell.run_process(lambda child: child.run(words[2:], streams)), time_s or None)
    except TimeoutError:
        return 124


async def _test(shell: Shell, words: list[str], streams: Streams) -> int:
    terms = words[1:] if words[0] == "test" else words[1:-1]
    try:
        return 0 if _holds(shell, words[0], terms) else 1
    except ValueError:
        streams.err(f"sh: {words[0]}: integer expression expected\n".encode())
        return 2


def _holds(shell: Shell, name: str, terms: list[str]) -> bool:
    match terms:
        case [] | [_]:
            return any(terms)
        case ["-f" | "-e" | "-d" | "-r" | "-s" | "-x" as kind, path]:
            real = shell.container.files.real(shell.path(path))
            results = {"-f": real.is_file(), "-d": real.is_dir(), "-s": real.exists() and real.stat().st_size > 0}
            return results.get(kind, real.exists())
        case ["-z" | "-n" as kind, value]:
            return bool(value) == (kind == "-n")
        case [left, "=" | "==" | "!=" as kind, right] if name != "[[" or not re.search("[*?[]", right):
            return (left == right) == (kind != "!=")
        case [left, kind, right] if kind in _COMPARISONS:
            if name == "[[":  # it takes an unset counter for 0
                return _COMPARISONS[kind](int(left or 0), int(right or 0))
            return _COMPARISONS[kind](int(left), int(right))
    has_group = any(term.startswith("(") for term in terms)
    for joiner, combine in (("||", any), ("&&", all)):
        if joiner in terms and not has_group:
            at = terms.index(joiner)
            return combine(_holds(shell, name, side) for side in (terms[:at], terms[at + 1 :]))
    if terms[0] == "!":
        return not _holds(shell, name, terms[1:])
    raise only([name], "[ ! -f FILE ], or with a comparison without patterns")


# -- files and the system --


async def _date(shell: Shell, words: list[str], streams: Streams) -> int:
    _, operands = options(words, "u")
    form = " ".join(operands) or "+%a %b %e %T %Z %Y"
    if not re.fullmatch(r"\+([^%]|%[abdeFHmMsSTYzZ])*", form):
        raise only(words, "date '+%F %T'")
    now = datetime.now(UTC)
    streams.out(now.strftime(form[1:].replace("%s", str(int(now.timestamp())))).encode() + b"\n")
    return 0


async def _mkdir(shell: Shell, words: list[str], streams: Streams) -> int:
    _, paths = options(words, "p")
    for path in paths:
        shell.container.files.writable(shell.path(path)).mkdir(exist_ok=True)
    return 0


async def _touch(shell: Shell, words: list[str], streams: Streams) -> int:
    _, paths = options(words, "")
    for path in paths:
        shell.container.files.writable(shell.path(path)).touch()
    return 0


async def _hostname(shell: Shell, words: list[str], streams: Streams) -> int:
    flags, _ = options(words, "iIfs")
    is_address = "-i" in flags or "-I" in flags
    streams.out(f"{shell.container.ip if is_address else shell.container.hostname}\n".encode())
    return 0


UTILITIES: Final[Mapping[str, Program]] = {
    **dict.fromkeys(("sh", "bash"), _sh),
    **dict.fromkeys((".", "source"), _source),
    **dict.fromkeys(("test", "[", "[["), _test),
    # Files have no modes or owners.
    **dict.fromkeys(("true", ":", "chmod", "chown"), returning(0)),
    "false": returning(1),
    "return": _exit,
    "continue": _break,
    **{
        program.__name__.removeprefix("_"): program
        for program in (
            _exec, _exit, _break, _shift, _read, _trap, _unset, _set, _cd, _env, _wait, _sleep, _timeout, _date, _mkdir,
            _touch, _hostname,
        )
    },
    **text.PROGRAMS,
    **network.PROGRAMS,
}  # fmt: skip
