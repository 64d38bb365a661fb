"""Finds the parts of a request that the registry accepts without storing them, and words the warnings about them.

Refusing them would break clients that work with Confluent's community edition, which discards rule sets too.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from klamm.registry.stored_schema import Json

_NO_RULES: Final = (
    "Like Confluent's community edition, it stores no rules. Serializers that get their rules from the registry "
    "therefore do not check, encrypt or migrate records. Test the rules with a registry that stores them."
)
_NO_TAGS: Final = "Write the tags into the schema, or change them with POST /subjects/SUBJECT/versions/VERSION/tags."
_SEPARATELY: Final = "Register the schema with POST /subjects/SUBJECT/versions instead."

IN_REGISTRATION: Final = {
    "ruleSet": _NO_RULES,
    "schemaTagsToAdd": _NO_TAGS,
    "schemaTagsToRemove": _NO_TAGS,
    "propagateSchemaTags": _NO_TAGS,
}
IN_TAG_CHANGE: Final = {"ruleSet": _NO_RULES, "rulesToMerge": _NO_RULES, "metadata": _SEPARATELY}
IN_CONFIG: Final = {"defaultRuleSet": _NO_RULES, "overrideRuleSet": _NO_RULES}
IN_ASSOCIATION: Final = {"schema": _SEPARATELY}


def warnings(tree: Json, advice_by_field: Mapping[str, str]) -> list[str]:
    """Return a warning for each of the fields in `advice_by_field` that has content in `tree`."""
    return [
        f"The Schema Registry has discarded the field {name}. {advice}"
        for name, advice in advice_by_field.items()
        if _has_content(tree.get(name))
    ]


def _has_content(value: Any) -> bool:
    """Return whether a field says anything. Some clients always send a rule set, such as `{"domainRules": []}`."""
    return any(value.values()) if isinstance(value, dict) else bool(value)
