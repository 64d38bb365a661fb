from itertools import product
from types import SimpleNamespace

import pytest

from klamm.system import command_lines
from klamm.system.command_lines import join_command, split_command


@pytest.mark.parametrize("system", ["posix", "nt"])
def test_a_joined_command_splits_into_the_same_words(monkeypatch, system):
    monkeypatch.setattr(command_lines, "os", SimpleNamespace(name=system))
    words = ["".join(letters) for length in range(5) for letters in product("a \\\"'", repeat=length)]
    assert split_command(join_command(words)) == words
    with pytest.raises(ValueError, match="No closing quotation"):
        split_command('python "app.py')


def test_windows_gets_double_quotes_and_keeps_its_backslashes(monkeypatch):
    monkeypatch.setattr(command_lines, "os", SimpleNamespace(name="nt"))
    assert join_command([r"C:\bin\app", "a b", "a&b", 'say "hi"']) == r'C:\bin\app "a b" "a&b" "say ""hi"""'
    assert split_command(r"""app 'C:\a b' --in="C:\c d\" """) == ["app", r"C:\a b", "--in=C:\\c d\\"]
