import os
import signal

import pytest

from klamm.system.foreground import run_in_foreground

pytestmark = pytest.mark.posix("Windows has no process groups")


def test_the_signal_handlers_are_restored_if_the_command_cannot_start(tmp_path):
    before = signal.getsignal(signal.SIGTERM)
    with pytest.raises(FileNotFoundError):
        run_in_foreground([str(tmp_path / "missing")], os.environ)
    assert signal.getsignal(signal.SIGTERM) == before
