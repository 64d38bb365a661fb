import os
import signal
import sys
from pathlib import Path

import pytest

from klamm.system.stand_in import StandIn

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.mark.parametrize("has_waitid", [True, False])
def test_pauses_and_a_kill_are_seen_and_the_freed_id_gets_no_signal(monkeypatch, has_waitid):
    if not has_waitid:
        monkeypatch.delattr(os, "waitid")
    stand_in = StandIn()
    pauses, seen = stand_in.pauses(), []
    for number in signal.SIGSTOP, signal.SIGCONT, signal.SIGSTOP, signal.SIGKILL:
        os.kill(stand_in.pid, number)
        seen.append(next(pauses, "exited"))
    assert seen == [True, False, True, "exited"] and stand_in.has_crashed
    assert Path(f"/proc/{stand_in.pid}").exists() == has_waitid
    monkeypatch.setattr(os, "kill", lambda *_: pytest.fail("the id may belong to another process"))
    stand_in.close()
    assert not Path(f"/proc/{stand_in.pid}").exists()
