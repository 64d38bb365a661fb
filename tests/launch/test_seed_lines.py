"""Seeds in JSON Lines."""

import json

import pytest

from compat.features.commands.in_process import klamm
from klamm.launch.seed_file import read_seed
from klamm.testing import Cluster, ClusterError

HEADERS = [{"name": "h", "value": None}, {"name": "h", "value": {"base64": "/w=="}}]
COMMON = {"topic": "t", "partition": 2, "timestamp": 1000, "key": {"base64": "AP8="}, "headers": HEADERS}
ROWS = [COMMON | {"offset": 0, "value": "a\u2028b"}, COMMON | {"offset": 1, "value": None}]


def saved(folder, rows, encoding="utf-8"):
    path = folder / "seed.json"
    path.write_bytes("".join(f"\r\n{json.dumps(row, ensure_ascii=False)}\r\n" for row in rows).encode(encoding))
    return str(path)


@pytest.mark.parametrize("topics", [[], ["t"], ["t:3"]])
def test_old_records_arrive_exactly_in_offset_order_and_stay(tmp_path, topics):
    with Cluster(seed=saved(tmp_path, ROWS[::-1]), topics=topics) as cluster:
        cluster.advance("1h")
        out = klamm("consume", "t", "--exit", "--json", "-b", cluster.bootstrap_servers).out
    assert [json.loads(line) for line in out.strip().split("\n")] == ROWS


def test_a_few_keys_may_be_placed_by_hand(tmp_path):
    with Cluster(seed=saved(tmp_path, [ROWS[0] | {"timestamp": None}]), topics=["t:6"]) as cluster:
        assert cluster.records("t")[0].partition == 2
    with pytest.raises(ClusterError, match="--allow key-placement"):
        Cluster(seed=saved(tmp_path, ROWS), topics=["t:6"]).start()


def test_a_declared_retention_that_would_delete_the_seed_is_refused(tmp_path):
    with pytest.raises(ClusterError, match="--allow retention"):
        Cluster(seed=saved(tmp_path, ROWS), topics={"t": {"config": {"retention.ms": 60000}}}).start()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_single_line_in_any_encoding(tmp_path, encoding):
    (record,) = read_seed(saved(tmp_path, ROWS[:1], encoding)).records["t"]
    assert record.value == "a\u2028b".encode()


@pytest.mark.parametrize(
    ("change", "options", "reason"),
    [
        ({"topic": None}, {}, '"topic"'),
        ({"offset": "1"}, {}, '"offset"'),
        ({"partition": 10**9}, {}, "below 10000"),
        ({"partition": 3}, {"topics": ["t:3"]}, "partition 3"),
        ({"value_schema": {"id": 7}}, {}, "raw bytes"),
        ({"value_schema": {"id": 7}}, {"registry": True}, "id 7.*raw bytes"),
    ],
)
def test_errors_name_the_line(tmp_path, change, options, reason):
    seed = saved(tmp_path, [ROWS[1], ROWS[0] | change])
    with pytest.raises(ClusterError, match=f"line 4.*{reason}"), Cluster(seed=seed, **options):
        pass


def test_a_toml_seed_needs_no_quotes_around_setting_names(tmp_path):
    path = tmp_path / "seed"
    path.write_text('[topics.prices.config]\ncleanup.policy = ["compact", "delete"]\nmin.insync.replicas = 1\n')
    (topic,) = read_seed(str(path)).topics
    assert topic.config == {"cleanup.policy": "compact,delete", "min.insync.replicas": "1"}
    path.write_text('[topics.prices.config]\nretention.ms = 1\n"retention.ms" = 2\n')
    with pytest.raises(ValueError, match=r"retention\.ms is given twice"):
        read_seed(str(path))
    path.write_text("# shop\ntopics:\n  - name: prices\n")
    with pytest.raises(ValueError, match="the file is YAML"):
        read_seed(str(path))
