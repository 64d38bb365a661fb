"""Parses the part of the shell language that start scripts and health checks use.

Other syntax becomes a `refusal` in the result, because it may be in a branch that is never taken.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NoReturn, TypeAlias

from klamm.testcontainers.errors import Refused


@dataclass
class Part:
    """A piece of a word: literal `text`, a `variable`, the output of a `script`, `arithmetic`, or an array."""

    is_quoted: bool
    text: str = ""
    variable: str = ""
    script: Script | None = None
    arithmetic: Word | None = None
    elements: list[Word] | None = None
    refusal: str = ""
    """The error to raise when the word is expanded."""
    all_elements: str = ""
    """The `@` or `*` in `$@` and `${NAME[*]}`."""
    index: Word = field(default_factory=list)
    operator: str = ""
    """For example `:-` in `${NAME:-operand}`, `/` in `${NAME/operand/replacement}`, or "length" for `${#NAME}`."""
    operand: Word = field(default_factory=list)
    replacement: Word = field(default_factory=list)


Word: TypeAlias = list[Part]


@dataclass
class Redirection:
    """For example `2`, `>` and `/dev/null`. The descriptor of `&>` is `&`. A here-document's target is its text."""

    descriptor: str
    operator: str
    target: Word


@dataclass
class Command:
    """A command of the `kind` "simple", "for ((", or one of `_OPENERS`.

    `scripts` has the conditions and bodies in the order in which they are written. The `words` of "for" begin with its
    variable. "case" has a list of `patterns` for each script.
    """

    kind: str
    words: list[Word] = field(default_factory=list)
    scripts: list[Script] = field(default_factory=list)
    patterns: list[list[Word]] = field(default_factory=list)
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
NAME: Final = "[A-Za-z_][A-Za-z_0-9]*"
ASSIGNMENT: Final = re.compile(rf"({NAME})(\+?)=")
_REDIRECTION: Final = re.compile(r"([0-9]*|&)(<<<|<<-?|>>|[<>]&|<>|>\||[<>](?!\())")
_DESCRIPTOR: Final = re.compile("[12]")
_VARIABLE: Final = re.compile(rf"{NAME}|[0-9@*#?!]")
_OPERATOR: Final = re.compile(r":?[-+=?]|##?|%%?|//?")
_FUNCTION: Final = re.compile(r"function[ \t]+([\w.:-]+)(?:[ \t]*\([ \t]*\))?|([\w.:-]+)[ \t]*\([ \t]*\)")
_WORD_ENDS: Final = " \t\r\n;&|()<>"
_OPENERS: Final = ("((", "(", "{", "[[", "if", "for", "select", "while", "until", "case", "function")
_CASE_ENDS: Final = (";;&", ";;", ";&")
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "e": "\x1b", "033": "\x1b", "\\": "\\"}


def parse(text: str) -> Script:
    """Parse a script. If a statement cannot be parsed, the script ends there with a refusal."""
    script: Script = []
    try:
        for statement in _Parser(text).statements([""]):
            script.append(statement)
    except RecursionError:
        script += _refusing("klamm cannot read a shell script that is nested so deeply")
    except Refused as error:
        script += _refusing(str(error))
    return script


def unescaped(text: str) -> str:
    """Replace the backslash escapes of `echo -e`, `printf` and `$'...'`."""
    return re.sub(r"\\(033|.)", lambda match: _ESCAPES.get(match[1], match[0]), text)


def _alone(command: Command) -> Script:
    return [Statement([Pipeline("", False, [command])], False)]


def _refusing(message: str) -> Script:
    return _alone(Command("simple", [[Part(False, refusal=message)]]))


class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._documents: list[tuple[Redirection, str, bool]] = []
        """The here-documents that begin on the next line, each with its end marker and whether that was quoted."""

    def _message(self, what: str) -> str:
        line = self._text.count("\n", 0, self._at) + 1  # the line itself could show a password
        return f"klamm cannot read line {line} of a shell script: {what}"

    def _fail(self, what: str) -> NoReturn:
        raise Refused(self._message(what))

    def _unsupported(self, what: str) -> Part:
        return Part(False, refusal=self._message(f"{what} not supported"))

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

    def _match(self, pattern: re.Pattern[str] | str) -> str:
        if (match := re.compile(pattern).match(self._text, self._at)) is None:
            return ""
        self._at = match.end()
        return match[0]

    def _skip_lines(self) -> None:
        while self._takes("\n"):
            pass

    def script(self, ends: Sequence[str]) -> Script:
        return list(self.statements(ends))

    def statements(self, ends: Sequence[str]) -> Iterator[Statement]:
        """Parse statements up to one of the tokens `ends`."""
        self._skip_lines()
        while not any(map(self._sees, ends)):
            if self._sees(""):
                self._fail(f"`{ends[-1]}` is missing")
            pipelines = [self._pipeline("")]
            while operator := next(filter(self._takes, ("&&", "||")), ""):
                self._skip_lines()
                pipelines.append(self._pipeline(operator))
            is_background = self._takes("&")
            if not any(map(self._sees, _CASE_ENDS)):
                self._takes(";")
            self._skip_lines()
            yield Statement(pipelines, is_background)

    def _pipeline(self, operator: str) -> Pipeline:
        pipeline = Pipeline(operator, self._takes("!"), [self._command()])
        while not self._sees("||") and self._takes("|"):
            if self._match("&"):
                pipeline.commands[-1].redirections.append(Redirection("2", ">&", [Part(False, "1")]))
            self._skip_lines()
            pipeline.commands.append(self._command())
        return pipeline

    def _body(self, end: str) -> Script:
        script = self.script([end])
        self._expect(end)
        return script

    def _command(self) -> Command:
        self._match(_BLANK)
        if function := _FUNCTION.match(self._text, self._at):
            self._at = function.end()
            self._skip_lines()
            return Command("function", [[Part(True, function[1] or function[2])]], [_alone(self._command())])
        command = self._compound(next(filter(self._takes, _OPENERS), "simple"))
        while True:
            self._match(_BLANK)
            if redirection := _REDIRECTION.match(self._text, self._at):
                self._at = redirection.end()
                command.redirections.append(self._redirection(*redirection.groups()))
            elif command.kind == "simple" and (word := self._word()):
                command.words.append(word)
            elif self._sees("("):
                self._fail("`(` is not expected")
            elif command.words or command.scripts or command.redirections:
                return command
            else:
                self._fail("a command is missing")

    def _compound(self, kind: str) -> Command:
        """Parse what follows one of `_OPENERS`."""
        command = Command(kind)
        if kind in ("(", "{"):
            command.scripts = [self._body(")" if kind == "(" else "}")]
        elif kind == "((":
            start = self._at
            try:
                command.words = [self._arithmetic("))")]
            except Refused:  # as in bash, these are two subshells then
                self._at = start - 1
                return self._compound("(")
        elif kind == "[[":
            while not self._takes("]]"):
                command.words.append(self._parts(" \t\r\n", is_quoted=False))
                self._skip_lines()
                if self._sees(""):
                    self._fail("`]]` is missing")
        elif kind in ("while", "until"):
            command.scripts = [self._body("do"), self._body("done")]
        elif kind in ("for", "select"):
            self._for(command)
        elif kind == "case":
            self._case(command)
        elif kind == "if":
            while not command.scripts or self._takes("elif"):
                command.scripts += [self._body("then"), self.script(["elif", "else", "fi"])]
            if self._takes("else"):
                command.scripts.append(self.script(["fi"]))
            self._expect("fi")
        return command

    def _for(self, command: Command) -> None:
        if self._takes("(("):
            command.kind = "for (("
            command.words = [self._arithmetic(end) for end in (";", ";", "))")]
        else:
            command.words = [self._word()]
            if self._takes("in"):
                command.words += iter(self._word, [])
            else:
                command.words.append([Part(True, variable="@", all_elements="@")])
        self._takes(";")
        self._skip_lines()
        self._expect("do")
        command.scripts = [self._body("done")]

    def _case(self, command: Command) -> None:
        command.words = [self._word()]
        self._skip_lines()
        self._expect("in")
        self._skip_lines()
        while not self._takes("esac"):
            self._takes("(")
            patterns = [self._word()]
            while self._takes("|"):
                patterns.append(self._word())
            self._expect(")")
            script = self.script([*_CASE_ENDS, "esac"])
            if (end := next(filter(self._takes, _CASE_ENDS), ";;")) != ";;":
                script += _refusing(self._message(f"`{end}` is not supported"))
            command.patterns.append(patterns)
            command.scripts.append(script)
            self._skip_lines()

    def _arithmetic(self, end: str) -> Word:
        """Parse an expression and the token `end` after it."""
        word = self._parts("();", is_quoted=True)
        while self._takes("("):
            word += [Part(True, "("), *self._arithmetic(")"), Part(True, ")"), *self._parts("();", is_quoted=True)]
        self._expect(end)
        return word

    def _redirection(self, descriptor: str, operator: str) -> Redirection:
        if operator == ">&" and (number := self._match(_DESCRIPTOR)):  # as in `2>&1>/dev/null`
            target = [Part(False, number)]
        else:
            target = self._word()
        if not target:
            self._fail(f"`{operator}` needs a file")
        default = "0" if operator.startswith("<") else "1"
        redirection = Redirection(descriptor or default, operator, target)
        if operator in ("<<", "<<-"):
            self._documents.append((redirection, "".join(each.text for each in target), target[0].is_quoted))
            redirection.target = [Part(False, refusal=self._message("a here-document has no end"))]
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
        if self._match(r"[<>]\("):
            self._body(")")
            return [self._unsupported("process substitution is")]
        start = self._at
        word = self._parts(_WORD_ENDS, is_quoted=False)
        written = self._text[start : self._at]
        if written.startswith("~"):
            return [self._unsupported("home directories are")]
        if ASSIGNMENT.fullmatch(written) and self._match(r"\("):
            word.append(Part(False, elements=self._elements()))
        return word

    def _elements(self) -> list[Word]:
        elements = []
        self._skip_lines()
        while word := self._word():
            has_key = word[0].text.startswith("[") and not word[0].is_quoted
            elements.append([self._unsupported("arrays with keys are")] if has_key else word)
            self._skip_lines()
        self._expect(")")
        return elements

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
        if self._match(r"\(\("):
            return Part(is_quoted, arithmetic=self._arithmetic("))"))
        if self._match(r"\("):
            return Part(is_quoted, script=self._body(")"))
        if self._match(r"\{"):
            return self._in_braces(is_quoted)
        if self._match(r"\$"):
            return self._unsupported("`$$` is")
        if not is_quoted and (quoted := self._match(r"(?s)'(?:\\.|[^\\'])*'")):
            if re.search(r"\\(?![ntre]|033)", quoted):
                return self._unsupported("this escape in `$'...'` is")
            return Part(True, unescaped(quoted[1:-1]))
        part = self._variable(is_quoted)
        return part if part.variable else Part(is_quoted, "$")

    def _variable(self, is_quoted: bool) -> Part:
        name = self._match(_VARIABLE)
        if name == "PIPESTATUS":  # an empty value would mislead the script
            return Part(is_quoted, variable=name, refusal=self._message(f"`${name}` is not supported"))
        return Part(is_quoted, variable=name, all_elements=name if name in ("@", "*") else "")

    def _in_braces(self, is_quoted: bool) -> Part:
        """Parse what follows `${`."""
        is_length = self._match(r"#(?=\w)")
        part = self._variable(is_quoted)
        if self._match(r"\["):
            part.all_elements = self._match("[@*]")
            part.index = self._parts("]", is_quoted=False)
            self._up_to("]")
        part.operator = "length" if is_length else self._match(_OPERATOR)
        if part.operator.startswith("/"):
            part.operand = self._parts("/}", is_quoted=False)
            self._match("/")
            part.replacement = self._parts("}", is_quoted=False)
        else:
            part.operand = self._parts("}", is_quoted=False)
        self._up_to("}")
        has_unknown_operator = part.operand and part.operator in ("", "length")
        if has_unknown_operator or not part.variable:
            return self._unsupported("`${NAME...}` with an operator other than - + = ? # % and / is")
        return part
