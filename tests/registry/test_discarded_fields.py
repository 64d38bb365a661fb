"""The registry warns of what it accepts without storing it."""

import json
import urllib.request

import pytest

from klamm.registry.records import RegistryRecord
from klamm.registry.state import RegistryState
from klamm.testing import Cluster
from tests.registry.recorded import Registry

SCHEMA = {"schema": json.dumps({"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "int"}]})}
RULES = {"domainRules": [{"name": "positive", "kind": "CONDITION", "type": "CEL", "expr": "message.cents > 0"}]}
TAGS = [{"schemaEntity": {"entityPath": "Order.cents", "entityType": "sr_field"}, "tags": ["PII"]}]
RESOURCE = {"resourceName": "orders", "resourceId": "1"}
VERSIONS = "/subjects/orders-value/versions"


@pytest.mark.parametrize(
    ("method", "path", "body", "fields"),
    [
        ("POST", VERSIONS, {**SCHEMA, "ruleSet": RULES}, ["ruleSet"]),
        ("POST", VERSIONS, {**SCHEMA, "ruleSet": {"encodingRules": RULES["domainRules"]}}, ["ruleSet"]),
        ("POST", VERSIONS, {**SCHEMA, "schemaTagsToAdd": TAGS}, ["schemaTagsToAdd"]),
        ("POST", f"{VERSIONS}/1/tags", {"tagsToAdd": TAGS, "metadata": {"properties": {"a": "b"}}}, ["metadata"]),
        ("POST", f"{VERSIONS}/1/tags", {"rulesToMerge": RULES}, ["rulesToMerge"]),
        ("PUT", "/config", {"defaultRuleSet": RULES, "overrideRuleSet": RULES}, ["defaultRuleSet", "overrideRuleSet"]),
        (
            "POST",
            "/associations",
            {**RESOURCE, "associations": [{"subject": "orders-value", "schema": SCHEMA}]},
            ["schema"],
        ),
        ("POST", VERSIONS, {**SCHEMA, "ruleSet": {"domainRules": [], "migrationRules": None}}, []),
        ("POST", VERSIONS, {**SCHEMA, "metadata": {"properties": {"a": "b"}}, "propagateSchemaTags": False}, []),
        ("PUT", "/config", {"defaultMetadata": {"properties": {"a": "b"}}, "defaultRuleSet": None}, []),
    ],
)
def test_each_discarded_field_gets_one_warning(caplog, method, path, body, fields):
    registry = Registry()
    registry.request("POST", VERSIONS, SCHEMA)
    assert registry.request(method, path, body).status == 200
    expected = [f"{method} {path}: The Schema Registry has discarded the field {name}" for name in fields]
    assert [message.partition(". ")[0] for message in caplog.messages] == expected


def test_a_refused_request_gets_no_warning(caplog):
    assert Registry().request("POST", VERSIONS, {"schema": "{", "ruleSet": RULES}).status == 422
    assert caplog.messages == []


def test_the_report_names_a_discarded_rule_set():
    with Cluster(registry=True) as cluster:
        body = json.dumps({**SCHEMA, "ruleSet": RULES}).encode()
        request = urllib.request.Request(cluster.registry_url + VERSIONS, body, {"Content-Type": "application/json"})
        urllib.request.urlopen(request, timeout=30).close()
        assert f"{VERSIONS}: The Schema Registry has discarded the field ruleSet." in cluster.report()["text"]


def test_a_rule_set_in_the_config_of_another_registry_gets_a_warning(caplog):
    key = {"keytype": "CONFIG", "subject": "z", "magic": 0}
    RegistryState().apply(RegistryRecord(key, {"subject": "z", "defaultRuleSet": RULES}, 0))
    assert "a stored config of z: The Schema Registry has discarded the field defaultRuleSet." in caplog.text
