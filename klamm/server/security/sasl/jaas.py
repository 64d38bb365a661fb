"""Parses JAAS configuration: login modules and their options, from `sasl.jaas.config` or a JAAS file. For example:

    org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";

A JAAS file groups modules in sections, such as `KafkaServer { ... };`. The text is split into tokens as by Java's
StreamTokenizer. Errors report a position but never quote the text, because after a missing quotation mark any word
could be part of a password.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from klamm.server.config.listener_settings import JAAS_CONFIG, ListenerSettings
from klamm.server.config.sources.environment import JAAS_FILE
from klamm.server.config.sources.system_properties import expand
from klamm.server.config.values import ConfigError
from klamm.system.paths import of_file_url
from klamm.system.text_files import AS_LATIN_1, read_text, unix_lines
from klamm.tuples import NamedTuple

_GAP: Final = re.compile(r"(?:[\0- ]+|/\*.*?(?:\*/|\Z)|/[^\n]*)*", re.DOTALL)
_QUOTED: Final = re.compile(r"""(["'])((?:(?!\1)[^\\\n]|\\.)*)(\1?)""", re.DOTALL)
_LETTER: Final = r"[A-Za-z_$]|[^\0-\x9f]"
"""A regular expression for the letters that can begin a word, including non-ASCII characters.

It uses a negated class, because a range of all non-ASCII characters takes many milliseconds to compile.
"""
_WORD: Final = re.compile(f"(?:{_LETTER})(?:{_LETTER}|[0-9.-])*")
_WORD_OF_FILE: Final = re.compile(f"(?:{_LETTER}|[*])(?:{_LETTER}|[*0-9.-])*")
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.DOTALL)
_ESCAPED: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_SECTION: Final = "KafkaServer"


class LoginModule(NamedTuple):
    name: str
    """The name of the Java class."""
    options: Mapping[str, str]


def login_modules(settings: ListenerSettings, properties: Mapping[str, str]) -> list[LoginModule]:
    """Return the login modules for a SASL mechanism on a listener.

    They come from `sasl.jaas.config` if that is set, and otherwise from the JAAS file. `properties` are the Java system
    properties. Raises ConfigError.
    """
    name, text = settings.name(JAAS_CONFIG), settings.get(JAAS_CONFIG)
    if text is not None:
        try:
            return parse_jaas(text)
        except ValueError as error:
            raise ConfigError(name, None, str(error)) from None
    location = settings.texts.get(JAAS_FILE)
    sections = read_jaas_file(location, properties) if location else {}
    modules = sections.get(f"{settings.listener.lower()}.{_SECTION}") or sections.get(_SECTION)
    if not modules:
        in_file = f", or the section {_SECTION} in {location}" if location else ""
        raise ConfigError(name, None, f"a login module{in_file}, as {settings.mechanism} is enabled for this listener")
    return modules


def options_of(modules: list[LoginModule], class_name: str) -> Mapping[str, str]:
    """Return the options of the first module with `class_name`. If no module has that class, use the first module.

    The class has to be matched because a JAAS section can hold the modules of several mechanisms.
    """
    return next((module for module in modules if module.name.endswith(f".{class_name}")), modules[0]).options


def read_jaas_file(location: str, properties: Mapping[str, str]) -> dict[str, list[LoginModule]]:
    """Read a JAAS file. Raises ConfigError.

    `location` is the value of java.security.auth.login.config, which is a path or a `file:` URL.
    """
    try:
        path = expand(location.removeprefix("="), properties)
        text = read_text(of_file_url(path) if path.startswith("file:") else path, errors=AS_LATIN_1)
        return parse_jaas_file(text, properties)
    except KeyError as error:
        raise ConfigError(JAAS_FILE, location, f"-D{error.args[0]}=VALUE in KAFKA_OPTS") from None
    except OSError as error:
        raise ConfigError(JAAS_FILE, location, f"a readable file: {error.strerror}") from None
    except ValueError as error:
        raise ConfigError(JAAS_FILE, location, str(error)) from None


def parse_jaas(text: str) -> list[LoginModule]:
    """Parse a `sasl.jaas.config` value. Raises ValueError, whose message says what was expected."""
    parser, modules = _Parser(text, None), []
    while not parser.is_at_end:
        modules.append(parser.module())
    if len(modules) != 1:
        raise ValueError(f"one login module, not {len(modules)}")
    return modules


def parse_jaas_file(text: str, properties: Mapping[str, str] | None = None) -> dict[str, list[LoginModule]]:
    """Return the login modules of each section, with `${name}` replaced from `properties`. Raises ValueError."""
    parser = _Parser(text, properties or {})
    sections: dict[str, list[LoginModule]] = {}
    while not parser.is_at_end:
        name = parser.text("a section such as KafkaServer { ... };")
        if name in sections:
            raise parser.error("a different name for each section")
        parser.require("{", "{ after the name of a section")
        sections[name] = []
        while not parser.take("}"):
            sections[name].append(parser.module())
        parser.require(";", "a semicolon after the } of a section")
    return sections


class _Parser:
    def __init__(self, text: str, properties: Mapping[str, str] | None) -> None:
        """Start parsing `text`.

        `properties` are the Java system properties for expanding `${name}` in a JAAS file. Pass None to parse the value
        of `sasl.jaas.config`, in which `${name}` is not expanded.
        """
        self._text, self._properties = unix_lines(text), properties
        self._word = _WORD if properties is None else _WORD_OF_FILE
        self._end = self._position = 0
        self._open_quote: int | None = None
        self._advance(0)

    @property
    def is_at_end(self) -> bool:
        return self._position == len(self._text)

    def module(self) -> LoginModule:
        name = self.text("the class of a login module" + ("" if self._properties is None else ", or }"))
        flags = f"one of {', '.join(_FLAGS)} after the class of the login module"
        if self.text(flags).lower() not in _FLAGS:
            raise self.error(flags)
        options = {}
        while not self.take(";"):
            key = self.text("name=value or a semicolon; values with other characters than letters need quotes")
            self.require("=", "options of the form name=value, and a semicolon after the last one")
            options[key] = self._expanded(self.text("a value, in quotes unless it begins with a letter"))
        return LoginModule(name, options)

    def text(self, expected: str) -> str:
        """Consume and return the next token, which must be a word or a quoted string."""
        if word := self._word.match(self._text, self._position):
            self._advance(word.end())
            return word[0]
        quoted = _QUOTED.match(self._text, self._position)
        if quoted is None:
            raise self.error(expected)
        if not quoted[3] and self._open_quote is None:  # Java closes an open quote at the end of the line
            self._open_quote = self._position
        self._advance(quoted.end())
        return _ESCAPE.sub(lambda part: chr(int(part[1], 8)) if part[1] else _ESCAPED.get(part[2], part[2]), quoted[2])

    def take(self, mark: str) -> bool:
        is_next = self._text.startswith(mark, self._position)
        if is_next:
            self._advance(self._position + 1)
        return is_next

    def require(self, mark: str, expected: str) -> None:
        if not self.take(mark):
            raise self.error(expected)

    def error(self, expected: str) -> ValueError:
        """Return an error positioned at the end of the last token, or at an unclosed quote."""
        position = self._end
        if self._open_quote is not None:
            position, expected = self._open_quote, "a closing quote on the same line"
        line, column = self._text.count("\n", 0, position) + 1, position - self._text.rfind("\n", 0, position)
        return ValueError(f"{expected} (line {line}, column {column})")

    def _expanded(self, value: str) -> str:
        if self._properties is None or not value:
            return value
        try:
            expanded = expand(value, self._properties)
        except KeyError:
            expanded = ""
        if not expanded:
            raise self.error("-Dname=value in KAFKA_OPTS for each ${name} in a value")
        return expanded

    def _advance(self, end: int) -> None:
        gap = _GAP.match(self._text, end)
        assert gap is not None
        self._end, self._position = end, gap.end()
