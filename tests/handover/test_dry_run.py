"""The plan and the checks of one hand-over, which are quick enough for `make test`."""

from klamm.cli.main import main
from klamm.testing import Cluster


def test_a_dry_run_prints_the_plan_and_writes_nothing(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with Cluster(data_dir=tmp_path / "data", topics=["orders:3"]) as cluster:
        assert main(["cluster", "hand-over", "--dry-run", "-b", cluster.bootstrap_servers]) == 0
    printed = capsys.readouterr().out
    assert "3 partitions with" in printed
    assert "Nothing is in the way" in printed
    assert [path.name for path in tmp_path.iterdir()] == ["data"]
