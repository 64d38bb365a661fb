import os
import shutil
from contextlib import closing

import psutil
import pytest

from klamm.system.process_tree import ProcessTree

pytestmark = pytest.mark.posix("it has no sh")


@pytest.mark.parametrize("source", ["psutil", "ps"])
def test_the_children_of_a_shell_are_counted(monkeypatch, source):
    def refuse(pid):
        raise psutil.AccessDenied(pid)

    if source == "ps":
        if shutil.which("ps") is None:
            pytest.skip("not applicable: this system has no ps")
        monkeypatch.setattr(psutil, "Process", refuse)
    with closing(ProcessTree(["sh", "-c", "sleep 300 & sleep 300 & echo ready; wait"], os.environ)) as tree:
        next(tree.read_output())
        assert tree.shell_child_count() == 2
    tree.wait()
    assert tree.shell_child_count() == 0
