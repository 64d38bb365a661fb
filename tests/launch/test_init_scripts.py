"""The init scripts of the container image."""

import pytest

from klamm.launch.init_scripts import ScriptFailed, run_init_scripts

pytestmark = pytest.mark.posix("the image is for Linux")


def test_each_runs_once_in_order_and_its_jobs_are_awaited(tmp_path, caplog):
    scripts, seen = tmp_path / "scripts", tmp_path / "seen"
    scripts.mkdir()
    (scripts / "1.sh").write_text(f"#!/bin/sh\n(while kill -0 $$ 2>/dev/null; do :; done; echo job >> {seen}) &\n")
    (scripts / "1.sh").chmod(0o755)
    (scripts / "2.SH").write_bytes(f"\ufeff#!/bin/bash\r\necho windows >> {seen}\r\n".encode())
    (scripts / "3.sh").write_text("exit 3")
    (scripts / "0.txt").write_text("exit 1")
    with pytest.raises(ScriptFailed, match=r"3\.sh ended with status 3"):
        run_init_scripts(str(scripts), str(tmp_path))
    assert "0.txt is not run" in caplog.text
    (scripts / "3.sh").write_text(f"echo repaired >> {seen}")
    for _ in range(2):
        run_init_scripts(str(scripts), str(tmp_path))
    assert seen.read_bytes() == b"job\nwindows\nrepaired\n"
    run_init_scripts(str(scripts), None)
    assert seen.read_bytes() == b"job\nwindows\nrepaired\n" * 2


@pytest.mark.parametrize("encoding", ["utf-16", "latin-1"])
def test_a_script_of_any_editor(tmp_path, encoding):
    (tmp_path / "1.sh").write_bytes(f"# für Kafka\r\necho 'a\rb' > {tmp_path}/seen\r\n".encode(encoding))
    run_init_scripts(str(tmp_path), None)
    assert (tmp_path / "seen").read_bytes() == b"a\rb\n"


def test_no_folder(tmp_path):
    run_init_scripts(str(tmp_path / "none"), str(tmp_path))
    assert not list(tmp_path.iterdir())
