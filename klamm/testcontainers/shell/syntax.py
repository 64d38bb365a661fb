"""Parses the part of the POSIX shell language that start scripts and health checks use. Other syntax is refused."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NoReturn, TypeAlias

from klamm.testcontainers.errors import Refused


@dataclass
class Part:
    """A piece of a word: literal `text`, the value of a `variable`, or the output of a `script`."""

    is_quoted: bool
    text: str = ""
    variable: str = ""
    script: Script | None = None
    default: Word | None = None
    """The value to use if the variable is empty, as in `${NAME:-default}`."""


Word: TypeAlias = list[Part]


@dataclass
class Redirection:
    """For example `2>` with the target `/dev/null`. The target of a here-document is its text."""

    operator: str
    target: Word


@dataclass
class Command:
    """A command of the `kind` "simple", "(", "{", "if", "for", "while" or "until".

    `scripts` has the conditions and bodies in the order in which they are written. The `words` of "for" begin with its
    variable.
    """

    kind: str
    words: list[Word] = field(default_factory=list)
    scripts: list[Script] = field(default_factory=list)
    redirections: list[Redirection] = field(default_factory=list)


@dataclass
class Pipeline:
    """Commands that are joined by `|`. `operator` is the `&&` or `||` before them, if there is one."""

    operator: str
    is_negated: bool
    commands: list[Command]


@dataclass
class Statement:
    pipelines: list[Pipeline]
    is_background: bool


Script: TypeAlias = list[Statement]

_BLANK: Final = re.compile(r"(?:[ \t\r]|\\\r?\n|#[^\n]*)*")
_REDIRECTION: Final = re.compile(r"<<<|<<-?|&>|[12]?>>|[12]?>&|[12]?>|<")
_DESCRIPTOR: Final = re.compile("[12]")
_VARIABLE: Final = re.compile(r"[A-Za-z_]\w*|[0-9@*#?]", re.ASCII)
_WORD_ENDS: Final = " \t\r\n;&|()<>"
_UNSUPPORTED: Final = ("case", "function", "select")
_UNSUPPORTED_WORD: Final = re.compile(
    r"(?P<home_directories>~)|(?P<other_file_descriptors>[0-9]+[<>])"
    r"|(?P<lists_in_braces>[^\s'\"$]*\{[^\s{}'\"]*(,|\.\.)[^\s{}]*\})"
)


def parse(text: str) -> Script:
    """Parse a script. Raises Refused."""
    try:
        return _Parser(text).script([""])
    except RecursionError:
        raise Refused("klamm cannot read a shell script that is nested so deeply") from None


class _Parser:
    def __init__(self, text: str) -> None:
        self._text, self._at = text, 0
        self._documents: list[tuple[Redirection, str, bool]] = []
        """The here-documents that begin on the next line, each with its end marker and whether that was quoted."""

    def _fail(self, what: str) -> NoReturn:
        line = self._text.count("\n", 0, self._at) + 1  # the line itself could show a password
        raise Refused(f"klamm cannot read line {line} of a shell script: {what}")

    def _sees(self, token: str) -> bool:
        """Skip blanks, and return whether an operator or a keyword follows. "" is the end of the text."""
        self._match(_BLANK)
        end = self._at + len(token)
        if not token:
            return end == len(self._text)
        is_complete = token[0] in _WORD_ENDS or self._text[end : end + 1] in _WORD_ENDS
        return self._text.startswith(token, self._at) and is_complete

    def _takes(self, token: str) -> bool:
        if is_seen := self._sees(token):
            self._at += len(token)
            if token == "\n":
                self._read_documents()
        return is_seen

    def _expect(self, token: str) -> None:
        if not self._takes(token):
            self._fail(f"`{token}` is missing")

    def _match(self, pattern: re.Pattern[str]) -> str:
        if (match := pattern.match(self._text, self._at)) is None:
            return ""
        self._at = match.end()
        return match[0]

    def _skip_lines(self) -> None:
        while self._takes("\n"):
            pass

    def script(self, ends: Sequence[str]) -> Script:
        """Parse statements up to one of the tokens `ends`."""
        statements = []
        self._skip_lines()
        while not any(map(self._sees, ends)):
            if self._sees(""):
                self._fail(f"`{ends[-1]}` is missing")
            pipelines = [self._pipeline("")]
            while operator := next(filter(self._takes, ("&&", "||")), ""):
                self._skip_lines()
                pipelines.append(self._pipeline(operator))
            statements.append(Statement(pipelines, self._takes("&")))
            self._takes(";")
            self._skip_lines()
        return statements

    def _pipeline(self, operator: str) -> Pipeline:
        pipeline = Pipeline(operator, self._takes("!"), [self._command()])
        while not self._sees("||") and self._takes("|"):
            self._skip_lines()
            pipeline.commands.append(self._command())
        return pipeline

    def _body(self, end: str) -> Script:
        script = self.script([end])
        self._expect(end)
        return script

    def _command(self) -> Command:
        if unsupported := next(filter(self._sees, _UNSUPPORTED), ""):
            self._fail(f"`{unsupported}` is not supported")
        command = Command(next(filter(self._takes, ("(", "{", "if", "for", "while", "until")), "simple"))
        if command.kind in ("(", "{"):
            command.scripts = [self._body(")" if command.kind == "(" else "}")]
        elif command.kind in ("while", "until"):
            command.scripts = [self._body("do"), self._body("done")]
        elif command.kind == "for":
            command.words = [self._word()]
            self._expect("in")
            command.words += iter(self._word, [])
            self._takes(";")
            self._skip_lines()
            self._expect("do")
            command.scripts = [self._body("done")]
        elif command.kind == "if":
            while not command.scripts or self._takes("elif"):
                command.scripts += [self._body("then"), self.script(["elif", "else", "fi"])]
            command.scripts += [self.script(["fi"])] if self._takes("else") else []
            self._expect("fi")
        while True:
            self._match(_BLANK)
            if operator := self._match(_REDIRECTION):
                command.redirections.append(self._redirection(operator))
            elif command.kind == "simple" and (word := self._word()):
                command.words.append(word)
            elif self._sees("(") or not (command.words or command.scripts or command.redirections):
                self._fail("functions and arrays are not supported" if self._sees("(") else "a command is missing")
            else:
                return command

    def _redirection(self, operator: str) -> Redirection:
        descriptor = self._match(_DESCRIPTOR) if operator.endswith("&") else ""  # as in `2>&1>/dev/null`
        redirection = Redirection(operator, [Part(False, descriptor)] if descriptor else self._word())
        if not redirection.target:
            self._fail(f"`{operator}` needs a file")
        if operator in ("<<", "<<-"):
            marker = redirection.target
            self._documents.append((redirection, "".join(each.text for each in marker), marker[0].is_quoted))
        return redirection

    def _read_documents(self) -> None:
        documents, self._documents = self._documents, []
        for redirection, marker, is_literal in documents:
            end = re.compile(rf"^\t*{re.escape(marker)}\r?$\n?", re.MULTILINE).search(self._text, self._at)
            if end is None:
                self._fail("a here-document has no end")
            text, self._at = self._text[self._at : end.start()], end.end()
            text = re.sub(r"(?m)^\t+", "", text) if redirection.operator == "<<-" else text
            redirection.target = [Part(True, text)] if is_literal else _Parser(text)._parts("", is_quoted=True)

    def _word(self) -> Word:
        """Parse a word. The result is empty if none follows."""
        self._match(_BLANK)
        if unsupported := _UNSUPPORTED_WORD.match(self._text, self._at):
            self._fail(f"{unsupported.lastgroup} are not supported".replace("_", " "))
        return self._parts(_WORD_ENDS, is_quoted=False)

    def _parts(self, ends: str, *, is_quoted: bool) -> Word:
        """Parse up to one of the characters `ends`, or up to the end of the text."""
        parts: Word = []
        while self._at < len(self._text) and (character := self._text[self._at]) not in ends:
            self._at += 1
            following = self._text[self._at : self._at + 1]
            if character == "\\" and (not is_quoted or following in '$`"\\\n'):
                self._at += 1
                parts += [] if following == "\n" else [Part(True, following)]
            elif character == "'" and not is_quoted:
                parts.append(Part(True, self._up_to("'")))
            elif character == '"' and not is_quoted:
                parts += self._parts('"', is_quoted=True) or [Part(True)]
                self._up_to('"')
            elif character == "`":
                parts.append(Part(is_quoted, script=parse(self._up_to("`"))))
            elif character == "$":
                parts.append(self._expansion(is_quoted))
            elif parts and parts[-1].text and parts[-1].is_quoted == is_quoted:
                parts[-1].text += character
            else:
                parts.append(Part(is_quoted, character))
        return parts

    def _up_to(self, quote: str) -> str:
        start, end = self._at, self._text.find(quote, self._at)
        if end < 0:
            self._fail(f"a closing {quote} is missing")
        self._at = end + 1
        return self._text[start:end]

    def _expansion(self, is_quoted: bool) -> Part:
        """Parse what follows a dollar sign."""
        rest = self._text[self._at : self._at + 2]
        if rest == "((" or rest.startswith(("!", "$")) or (rest.startswith("'") and not is_quoted):
            self._fail(f"`${rest if rest == '((' else rest[0]}` is not supported")
        if rest.startswith("("):
            self._at += 1
            return Part(is_quoted, script=self._body(")"))
        if not rest.startswith("{"):
            name = self._match(_VARIABLE)
            return Part(is_quoted, text="" if name else "$", variable=name)
        self._at += 1
        part = Part(is_quoted, variable=self._match(_VARIABLE))
        if self._text.startswith(":-", self._at):
            self._at += 2
            part.default = self._parts("}", is_quoted=False)
        if not part.variable or self._up_to("}"):
            self._fail("only `${NAME}` and `${NAME:-default}` are supported")
        return part
