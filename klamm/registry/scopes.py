"""Configs and modes. Each applies to a subject, a context or all contexts; the most specific one wins."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from klamm.log.state_machine import Decision
from klamm.registry import errors
from klamm.registry.errors import RegistryError, not_permitted, subject_not_found
from klamm.registry.records import RegistryRecord, clear_subject_record, config_record, mode_record
from klamm.schemas.subjects import GLOBAL_CONTEXT, context_of, context_prefix, context_scope, split_subject

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState
    from klamm.registry.stored_schema import Json

LEVELS: Final = (
    "NONE",
    "BACKWARD",
    "FORWARD",
    "FULL",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
)
DEFAULT_LEVEL: Final = "BACKWARD"
POLICIES: Final = ("STRICT", "LENIENT")
READWRITE: Final = "READWRITE"
IMPORT: Final = "IMPORT"
_READ_ONLY: Final = ("READONLY", "READONLY_OVERRIDE")
_MODES: Final = (READWRITE, IMPORT, *_READ_ONLY)

_CONFIG_FIELDS: Final = (
    "alias",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "compatibilityLevel",
    "compatibilityPolicy",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
)
"""The fields of a config, in the order in which they are stored.

Rule sets are not among them: they are accepted but not stored, as in Confluent's community edition.
"""


def _scopes(subject: str) -> Iterator[str]:
    """Yield the scopes that apply to a subject, most specific first."""
    yield subject
    context = context_prefix(subject)
    if context != subject:
        yield context
    yield context_scope(GLOBAL_CONTEXT)


# Configurations


def config_for(state: RegistryState, subject: str) -> Json:
    """Return a subject's effective config, which always has a compatibility level."""
    configs = [state.configs[scope] for scope in _scopes(subject) if scope in state.configs]
    levels = (config["compatibilityLevel"] for config in configs if config.get("compatibilityLevel"))
    return {**(configs[0] if configs else {}), "compatibilityLevel": next(levels, DEFAULT_LEVEL)}


def get_config(state: RegistryState, scope: str, *, or_default: bool) -> Json:
    """Return a scope's config. Raises RegistryError if the scope has none of its own, unless `or_default` is set."""
    if scope and scope not in state.configs and not or_default:
        raise RegistryError(
            errors.NO_SUBJECT_CONFIG, f"Subject '{scope}' does not have subject-level compatibility configured"
        )
    return _in_order(config_for(state, scope))


def update_config(state: RegistryState, scope: str, changes: Json, now_ms: int) -> Decision[Json, RegistryRecord]:
    """Merge `changes`, which use the stored field names, into a scope's config. A null removes a field."""
    level = changes.get("compatibilityLevel")
    if level is not None:
        changes = {**changes, "compatibilityLevel": str(level).upper()}
        if changes["compatibilityLevel"] not in LEVELS:
            valid = "none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive"
            raise RegistryError(errors.INVALID_LEVEL, f"Invalid compatibility level. Valid values are {valid}")
    if "compatibilityPolicy" in changes:
        policy = str(changes["compatibilityPolicy"]).upper()
        changes = {**changes, "compatibilityPolicy": policy if policy in POLICIES else None}
    check_writable(state, scope)
    config = _in_order({**state.configs.get(scope, {}), **changes})
    response = {"compatibility" if name == "compatibilityLevel" else name: value for name, value in config.items()}
    return Decision(response, [config_record(scope, config, now_ms)])


def delete_config(state: RegistryState, scope: str, now_ms: int) -> Decision[Json, RegistryRecord]:
    """Delete a scope's config, and respond with the old one."""
    if scope and scope not in state.configs:
        raise subject_not_found(scope)
    check_writable(state, scope)
    return Decision(_in_order(config_for(state, scope)), [config_record(scope, None, now_ms)])


def _in_order(config: Json) -> Json:
    return {name: config[name] for name in _CONFIG_FIELDS if config.get(name) is not None}


def actual_subject(state: RegistryState, subject: str) -> str:
    """Resolve a subject alias. Other subjects are returned unchanged."""
    alias = state.configs.get(subject, {}).get("alias")
    return alias if isinstance(alias, str) and alias else subject


# Modes


def mode_for(state: RegistryState, subject: str) -> str:
    """Return a subject's effective mode."""
    modes = [state.modes[scope] for scope in _scopes(subject) if scope in state.modes]
    if "READONLY_OVERRIDE" in modes[1:]:
        return "READONLY_OVERRIDE"  # unlike other modes, this one overrides more specific scopes
    return modes[0] if modes else READWRITE


def get_mode(state: RegistryState, scope: str, *, or_default: bool) -> Json:
    """Return a scope's mode. Raises RegistryError if the scope has none of its own, unless `or_default` is set."""
    if scope and scope not in state.modes and not or_default:
        raise RegistryError(errors.NO_SUBJECT_MODE, f"Subject '{scope}' does not have subject-level mode configured")
    return {"mode": mode_for(state, scope)}


def update_mode(
    state: RegistryState, scope: str, mode: Any, now_ms: int, *, is_forced: bool
) -> Decision[Json, RegistryRecord]:
    response = {"mode": mode}
    if mode is None:
        return Decision(response, [mode_record(scope, None, now_ms)])
    name = str(mode).upper()
    if name == "FORWARD":
        raise RegistryError(errors.INVALID_MODE, "Forward mode only supported on global level")
    if name not in _MODES:
        raise RegistryError(
            errors.INVALID_MODE, "Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD."
        )
    records = []
    if name == IMPORT and mode_for(state, scope) != IMPORT and not is_forced:
        affected = _subjects_in(state, scope)
        if any(state.versions(subject) for subject in affected):
            raise not_permitted("Cannot import since found existing subjects")
        records = [clear_subject_record(subject, now_ms) for subject in affected or [scope] if subject]
    return Decision(response, [*records, mode_record(scope, name, now_ms)])


def delete_mode(state: RegistryState, scope: str, now_ms: int) -> Decision[Json, RegistryRecord]:
    """Delete a scope's mode, and respond with the old one."""
    if scope and scope not in state.modes:
        raise subject_not_found(scope)
    return Decision({"mode": mode_for(state, scope)}, [mode_record(scope, None, now_ms)])


def _subjects_in(state: RegistryState, scope: str) -> list[str]:
    context, name = split_subject(scope)
    if name:
        return [scope] if scope in state.subjects else []
    return [subject for subject in sorted(state.subjects) if context_of(subject) == context]


def check_writable(state: RegistryState, subject: str) -> None:
    """Raise RegistryError if the subject is in a read-only mode."""
    if mode_for(state, subject) in _READ_ONLY:
        raise not_permitted(f"Subject {subject or 'null'} in context {context_prefix(subject)} is in read-only mode")


def check_mode(state: RegistryState, subject: str, *, is_import: bool) -> None:
    """Raise RegistryError unless the subject's mode allows this registration.

    A registration with an explicit id is an import. Imports need IMPORT mode, and other registrations are refused in
    that mode.
    """
    check_writable(state, subject)
    is_import_mode = mode_for(state, subject) == IMPORT
    if is_import != is_import_mode:
        wanted = "import" if is_import else "read-write"
        raise not_permitted(f"Subject {subject} in context {context_prefix(subject)} is not in {wanted} mode")
