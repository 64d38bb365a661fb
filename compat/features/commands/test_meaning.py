"""Records mean the same after each route between two clusters with different schema ids, or klamm has refused them."""

import pytest

from compat.features.commands.meaning_judge import CASES, KNOWN_LIMITS, ROUTES, Judge
from klamm.testing import Cluster
from tests.sampling import each_value_once

WITH_SCHEMAS = ["avro", "reference", "protobuf", "json-schema", "header", "versions"]
FIXED_FAULTS = [
    ("raw", "avro"),
    ("raw", "eight-bytes"),
    ("raw", "old"),
    ("raw-same", "updates"),
    ("raw-registry", "split-keys"),
    ("decoded", "unregistered"),
    ("earlier-dump", "json-schema"),
    ("export", "versions"),
    ("export-latest", "protobuf"),
    ("raw-seed", "header"),
    ("export-seed", "eight-bytes"),
    ("copy", "split-keys"),
    ("copy-timestamps", "old"),
    ("console-produce", "updates"),
]


@pytest.fixture(scope="module")
def judge(tmp_path_factory):
    with Cluster(http=True) as source, Cluster(http=True) as target:
        yield Judge(source, target, tmp_path_factory.mktemp("seeds"))


@pytest.mark.parametrize(("route", "case"), each_value_once(list(ROUTES), list(CASES)))
def test_the_meaning_stays_or_klamm_refuses(judge, route, case):
    verdict = ROUTES[route](judge, case)
    assert verdict.is_right(CASES[case]) == ((route, case) not in KNOWN_LIMITS), verdict


def test_the_known_limit_does_not_count_as_right(judge):
    assert not ROUTES["bare"](judge, "versions").is_right(CASES["versions"])


@pytest.mark.parametrize(("route", "case"), FIXED_FAULTS)
def test_routes_that_were_silently_wrong(judge, route, case):
    verdict = ROUTES[route](judge, case)
    assert verdict.is_right(CASES[case]), verdict


@pytest.mark.parametrize("case", WITH_SCHEMAS)
@pytest.mark.parametrize("route", ["raw", "decoded", "export"])
def test_a_dump_finds_its_schemas_in_another_registry(judge, route, case):
    verdict = ROUTES[route](judge, case)
    assert verdict.is_same and not verdict.refusal, verdict
