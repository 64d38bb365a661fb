"""The programs that print and filter text, in the forms that setup scripts and health checks use."""

from __future__ import annotations

import asyncio
import operator
import posixpath
import re
from collections.abc import AsyncIterator, Mapping
from typing import Final

from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.arguments import is_integer, only, option_list, options
from klamm.testcontainers.shell.expansion import WORDS_MAX
from klamm.testcontainers.shell.interpreter import Program, Shell
from klamm.testcontainers.shell.streams import Streams, read_line, reader_of
from klamm.testcontainers.shell.syntax import unescaped

_CONVERSION: Final = re.compile(r"%%|%-?[0-9]{0,3}[sd]")
_CLASSES: Final = {"[:space:]": " \t\n\r\f\v", "[:digit:]": "0123456789"}
_DELETION: Final = re.compile("/(.+?)/(?:,/(.+)/)?d")
_SUBSTITUTION: Final = re.compile(r"s([/|#@,])((?:\\.|(?!\1)[^\\])+)\1((?:\\.|(?!\1)[^\\])*)\1(g?)")
_AWK_PROGRAM: Final = re.compile(
    r"\s*(?:NR\s*([<>]=?|[=!]=)\s*([0-9]{1,9})\s*)?(?:\{\s*print(\s+\$[0-9](?:\s*,\s*\$[0-9])*)?[\s;]*\}\s*)?"
)
_AWK_COMPARISONS: Final = {
    "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge, "==": operator.eq, "!=": operator.ne,
}  # fmt: skip
_CHECKS_SCRIPT: Final = "/etc/confluent/docker/ensure"


async def _echo(shell: Shell, words: list[str], streams: Streams) -> int:
    rest = words[1:]
    flags = ""
    while rest and re.fullmatch("-[en]+", rest[0]):
        flags += rest.pop(0)
    text = " ".join(rest)
    if "e" in flags:
        text = unescaped(text)
    if "n" not in flags:
        text += "\n"
    streams.out(text.encode())
    return 0


async def _printf(shell: Shell, words: list[str], streams: Streams) -> int:
    form = unescaped("".join(words[1:2]))
    values = words[2:]
    if form in ("-v", "--") or "%" in _CONVERSION.sub("", form):
        raise only(words, "printf '%s %d\\n' TEXT NUMBER")

    def convert(match: re.Match[str]) -> str:
        if match[0] == "%%":
            return "%"
        value = values.pop(0) if values else ""
        if match[0].endswith("s"):
            return match[0] % value
        if not is_integer(value or "0"):
            raise only(words, "printf %d NUMBER")
        return match[0] % int(value or "0")

    while True:
        count = len(values)
        streams.out(_CONVERSION.sub(convert, form).encode())
        if len(values) in (0, count):
            return 0


async def _seq(shell: Shell, words: list[str], streams: Streams) -> int:
    if not 2 <= len(words) <= 4 or not all(map(is_integer, words[1:])):
        raise only(words, "seq [FIRST [STEP]] LAST")
    *leading, last = map(int, words[1:])
    first = leading[0] if leading else 1
    step = leading[1] if leading[1:] else 1
    if not step or (last - first) // step >= WORDS_MAX:
        raise Refused(f"klamm's containers support at most {WORDS_MAX} numbers in `seq`")
    count = (last - first) // step + 1
    streams.out(b"".join(b"%d\n" % (first + index * step) for index in range(count)))
    return 0


def _input(shell: Shell, paths: list[str], streams: Streams) -> asyncio.StreamReader:
    """Return the content of the files, or the standard input if there are none. Raises OSError."""
    if paths in ([], ["-"]):
        return streams.reader()
    try:
        return reader_of(b"".join(map(shell.read, paths)))
    except OSError as error:
        raise OSError(f"{' '.join(paths)}: {error.strerror}") from None


async def _lines(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    while line := await read_line(reader):
        yield line.removesuffix(b"\n")


async def _cat(shell: Shell, words: list[str], streams: Streams) -> int:
    _, paths = options(words, "")
    reader = _input(shell, paths, streams)
    while chunk := await reader.read(65536):
        streams.out(chunk)
    return 0


def _line_count(words: list[str]) -> tuple[int, list[str]]:
    """Return the number of lines and the file that `head` or `tail` is given."""
    given, paths = options([re.sub("^-(?=[0-9])", "-n", word) for word in words], "n:")
    count = given.get("-n", "10")
    if paths[1:] or not re.fullmatch("[0-9]{1,9}", count):
        raise only(words, f"{words[0]} -n 1 FILE")
    return int(count), paths


async def _head(shell: Shell, words: list[str], streams: Streams) -> int:
    count, paths = _line_count(words)
    reader = _input(shell, paths, streams)
    while count and (line := await read_line(reader)):
        streams.out(line)
        count -= 1
    return 0


async def _tail(shell: Shell, words: list[str], streams: Streams) -> int:
    if words[1:] in (["-f", "/dev/null"], ["-F", "/dev/null"]):
        return await shell.run(["sleep", "infinity"], streams)
    count, paths = _line_count(words)
    lines = (await _input(shell, paths, streams).read()).splitlines(keepends=True)
    if count:
        streams.out(b"".join(lines[-count:]))
    return 0


async def _wc(shell: Shell, words: list[str], streams: Streams) -> int:
    given, paths = options(words, "lwc")
    if len(given) != 1 or paths[1:]:
        raise only(words, "wc -l FILE")
    content = await _input(shell, paths, streams).read()
    counts = {"-l": content.count(b"\n"), "-w": len(content.split()), "-c": len(content)}
    (option,) = given
    streams.out(" ".join([str(counts[option]), *paths]).encode() + b"\n")
    return 0


async def _sort(shell: Shell, words: list[str], streams: Streams) -> int:
    _, paths = options(words, "")
    lines = [line async for line in _lines(_input(shell, paths, streams))]
    streams.out(b"".join(line + b"\n" for line in sorted(lines)))
    return 0


def _without_classes(text: str) -> str:
    for name, characters in _CLASSES.items():
        text = text.replace(name, characters)
    return text


async def _tr(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "d")
    sets = [_without_classes(unescaped(each)).encode() for each in rest]
    expected = 1 if given else 2
    has_range = any(re.search(rb".-.|\[:", each) for each in sets)
    if len(sets) != expected or has_range or not all(sets):
        raise only(words, "tr , ' '` or `tr -d ' '")
    content = await streams.reader().read()
    if given:
        streams.out(content.translate(None, sets[0]))
    else:
        old, new = sets
        streams.out(content.translate(bytes.maketrans(old, new.ljust(len(old), new[-1:])[: len(old)])))
    return 0


def _pattern(text: str, *, is_extended: bool, flags: int = 0) -> re.Pattern[bytes]:
    """Compile a POSIX regular expression. In the basic syntax, `+?|(){}` are special only after a backslash."""
    text = re.sub(r"\\[<>]|(\\.)", lambda match: match[1] or r"\b", _without_classes(text))
    if not is_extended:
        text = re.sub(r"\\([+?|(){}])|([+?|(){}])|(\\.)", lambda m: m[1] or m[3] or f"\\{m[2]}", text)
    try:
        if "[:" not in text:
            return re.compile(text.encode(), flags)
    except re.error:
        pass
    raise Refused("klamm's containers cannot read a regular expression of `grep` or `sed`")


def _grep_pattern(texts: list[str], given: set[str]) -> re.Pattern[bytes]:
    if "-F" in given:
        texts = [re.escape(text) for text in texts]
    is_extended = "-E" in given or "-F" in given
    either = "|".join(_pattern(text, is_extended=is_extended).pattern.decode() for text in texts)
    if "-x" in given:
        either = f"^(?:{either})$"
    elif "-w" in given:
        either = rf"(?<!\w)(?:{either})(?!\w)"
    return _pattern(either, is_extended=True, flags=re.IGNORECASE if "-i" in given else 0)


async def _grep(shell: Shell, words: list[str], streams: Streams) -> int:
    found, rest = option_list(words, "qivcwxoEFe:")
    given = {option for option, _ in found}
    if not rest and "-e" not in given:
        raise only(words, "grep PATTERN FILE")
    pattern = _grep_pattern([text for option, text in found if option == "-e"] or [rest.pop(0)], given)
    try:
        reader = _input(shell, rest, streams)
    except OSError as error:
        streams.err(f"grep: {error}\n".encode())
        return 2
    count = 0
    async for line in _lines(reader):
        if bool(pattern.search(line)) == ("-v" in given):
            continue
        count += 1
        if "-q" in given:
            return 0
        if "-c" in given:
            continue
        if "-o" in given:
            streams.out(b"".join(match[0] + b"\n" for match in pattern.finditer(line) if match[0]))
        else:
            streams.out(line + b"\n")
    if "-c" in given and "-q" not in given:
        streams.out(b"%d\n" % count)
    return 0 if count else 1


async def _sed(shell: Shell, words: list[str], streams: Streams) -> int:
    found, paths = option_list(words, "iEre:")
    given = {option for option, _ in found}
    texts = [text for option, text in found if option == "-e"]
    if paths and not texts:
        texts = [paths.pop(0)]
    commands = [match for text in texts if (match := _DELETION.fullmatch(text) or _SUBSTITUTION.fullmatch(text))]
    lacks_file = "-i" in given and len(paths) != 1
    if not texts or len(commands) < len(texts) or lacks_file:
        raise only(words, "sed [-i] [-E] -e s/PATTERN/TEXT/g -e /PATTERN/[,/PATTERN/]d FILE")
    files = shell.container.files
    if "-i" in given and not files.real(path := shell.path(paths[0])).is_file():
        # Before Confluent's images supported KRaft, scripts removed their checks for ZooKeeper. klamm has none.
        removes_checks = path == _CHECKS_SCRIPT or all(each.re is _DELETION for each in commands)
        if path in shell.programs and removes_checks:
            return 0
        raise Refused(f"klamm's containers lack the image's file {path}, so `sed` cannot change it")
    if "-i" in given and files.is_mount(shell.path(paths[0])):  # sed replaces the file, which a mount prevents
        streams.err(f"sed: cannot rename {paths[0]}: Device or resource busy\n".encode())
        return 4
    content = await _input(shell, paths, streams).read()
    for command in commands:
        edit = _delete if command.re is _DELETION else _substitute
        content = edit(command, content, is_extended="-E" in given or "-r" in given)
    if "-i" in given:
        files.writable(shell.path(paths[0])).write_bytes(content)
    else:
        streams.out(content)
    return 0


def _delete(command: re.Match[str], content: bytes, *, is_extended: bool) -> bytes:
    first, *last = (_pattern(text, is_extended=is_extended) for text in command.groups() if text)
    kept = []
    is_in_range = False
    for line in content.splitlines(keepends=True):
        if is_in_range:
            is_in_range = not last[0].search(line)
        elif first.search(line):
            is_in_range = bool(last)
        else:
            kept.append(line)
    return b"".join(kept)


def _substitute(command: re.Match[str], content: bytes, *, is_extended: bool) -> bytes:
    def in_python(special: re.Match[str]) -> str:
        if special[0] == "&":
            return r"\g<0>"
        if special[1].isdecimal():
            return rf"\g<{special[1]}>"
        is_escape = special[1].isalpha() or special[1] == "\\"
        return special[0] if is_escape else special[1]

    pattern = _pattern(command[2], is_extended=is_extended)
    template = re.sub(r"&|\\(.)", in_python, command[3]).encode()
    count = 0 if command[4] == "g" else 1

    def in_line(line: re.Match[bytes]) -> bytes:
        ends = {each.end() for each in pattern.finditer(line[0]) if each[0]}

        def replaced(match: re.Match[bytes]) -> bytes:
            is_empty_after_match = not match[0] and match.start() in ends  # Python finds it, and sed does not
            return b"" if is_empty_after_match else match.expand(template)

        return pattern.sub(replaced, line[0], count)

    try:
        return re.sub(rb"(?m)^(?!\Z).*", in_line, content)
    except re.error:
        raise Refused("klamm's containers cannot read the replacement in `sed s/PATTERN/TEXT/`") from None


def _column(line: bytes, separator: bytes | None, number: int) -> bytes:
    return b"".join(line.split(separator)[number - 1 : number])


async def _awk(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run a program that has a condition on the line number, prints fields, or does both."""
    given, rest = options(words, "F:")
    program = _AWK_PROGRAM.fullmatch(rest[0]) if rest else None
    separator = given.get("-F", " ").encode()
    if program is None or not program[0].strip() or len(separator) != 1:
        raise only(words, "awk -F: 'NR>1 {print $1, $2}'")
    comparison, limit, fields = program.groups()
    columns = [int(digit) for digit in re.findall("[0-9]", fields or "$0")]
    at = None if separator == b" " else separator
    number = 0
    async for line in _lines(_input(shell, rest[1:], streams)):
        number += 1
        if comparison is None or _AWK_COMPARISONS[comparison](number, int(limit)):
            streams.out(b" ".join(_column(line, at, column) if column else line for column in columns) + b"\n")
    return 0


async def _dirname(shell: Shell, words: list[str], streams: Streams) -> int:
    _, paths = options(words, "")
    if not paths:
        raise only(words, "dirname PATH")
    for path in paths:
        parent = posixpath.dirname(path.rstrip("/") or path)
        streams.out(f"{parent or '.'}\n".encode())
    return 0


async def _cut(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "d:f:")
    if not re.fullmatch("[1-9]", given.get("-f", "")):
        raise only(words, "cut -d' ' -f1")
    separator = (given.get("-d") or "\t").encode()
    async for line in _lines(_input(shell, rest, streams)):
        kept = _column(line, separator, int(given["-f"])) if separator in line else line
        streams.out(kept + b"\n")
    return 0


PROGRAMS: Final[Mapping[str, Program]] = {
    program.__name__.removeprefix("_"): program
    for program in (_echo, _printf, _seq, _cat, _head, _tail, _wc, _sort, _tr, _grep, _sed, _awk, _cut, _dirname)
}
