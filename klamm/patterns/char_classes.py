"""Character classes of RE2/J, as functions that test a character."""

from __future__ import annotations

import string
import unicodedata
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final, TypeAlias

from klamm.kproto.errors import KafkaError

CharTest: TypeAlias = Callable[[str], bool]

WORD: Final = frozenset(string.ascii_letters + string.digits + "_")
_SPACE: Final = frozenset("\t\n\f\r ")

PERL: Final = {"d": frozenset(string.digits), "s": _SPACE, "w": WORD}
_LETTERS: Final = frozenset(string.ascii_letters)
_VISIBLE: Final = frozenset(map(chr, range(33, 127)))
POSIX: Final = {
    "alnum": _LETTERS | frozenset(string.digits),
    "alpha": _LETTERS,
    "ascii": frozenset(map(chr, range(128))),
    "blank": frozenset("\t "),
    "cntrl": frozenset(map(chr, (*range(32), 127))),
    "digit": frozenset(string.digits),
    "graph": _VISIBLE,
    "lower": frozenset(string.ascii_lowercase),
    "print": _VISIBLE | {" "},
    "punct": frozenset(string.punctuation),
    "space": _SPACE | {"\v"},
    "upper": frozenset(string.ascii_uppercase),
    "word": WORD,
    "xdigit": frozenset(string.hexdigits),
}

_CATEGORIES: Final = (
    "C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs"
)
_SCRIPTS: Final = """
Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid Canadian_Aboriginal Carian
Cham Cherokee Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic
Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi
Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao Lepcha Limbu Linear_B Lisu Lycian
Lydian Malayalam Mandaic Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian
Old_South_Arabian Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian Sinhala
Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh
Ugaritic Unknown Vai Yi
"""
"""The names of the Unicode scripts that RE2/J supports, other than Latin and Common."""


def unicode_class(name: str) -> CharTest | None:
    r"""Return the test for the class `\p{name}`, or None if the name is unknown."""
    if name == "Any":
        return anything
    if name in _CATEGORIES.split():
        return lambda char: unicodedata.category(char).startswith(name)
    if name in ("Latin", "Common", *_SCRIPTS.split()):
        return lambda char: _script(char) == name
    return None


def _script(char: str) -> str:
    """Approximate a character's script by the first word of its Unicode name, which is right with few exceptions."""
    return unicodedata.name(char, "").partition(" ")[0].title() if char.isalpha() else "Common"


def anything(char: str) -> bool:
    return True


def between(low: str, high: str) -> CharTest:
    return lambda char: low <= char <= high


def any_of(parts: Iterable[CharTest]) -> CharTest:
    """Return the union of classes. Results are cached, because a repetition tests the same character many times."""
    return lru_cache(maxsize=128)(lambda char: any(test(char) for test in parts))


def changed(test: CharTest, ignores_case: bool, is_negated: bool = False) -> CharTest:
    """Return a class made case-insensitive if `ignores_case`, and then negated if `is_negated`."""
    if ignores_case:
        return lambda char: is_negated != any(test(c) for c in (char, char.lower(), char.upper()) if len(c) == 1)
    return (lambda char: not test(char)) if is_negated else test


class PatternError(KafkaError):
    """An invalid regular expression, with the same message as in RE2/J."""
