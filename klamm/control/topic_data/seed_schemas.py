"""Registers a seed's schemas so that a refused startup can take them back.

The seed's records can only be judged with their schemas' ids, so the schemas come before the verdict.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from klamm.control.errors import NotYet
from klamm.control.record_decoding import schemas_of
from klamm.control.seed import Seed
from klamm.control.topic_data import seeding
from klamm.schemas.files.registering import subject_path
from klamm.schemas.lookup import NoSchemaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

Version: TypeAlias = tuple[str, int]
"""A subject and one of its version numbers."""


async def register_new(call: ControlCall, seed: Seed, new_versions: list[Version]) -> None:
    """Register the seed's schemas, and add those that were missing to `new_versions`, even if a later one fails."""
    stored = partial(call.retry, partial(call.run_on_any_broker, _versions, dict.fromkeys(seed.subjects)))
    before = await stored()
    try:
        await seeding.create_seed(Seed(schemas=seed.schemas), call)
    finally:
        new_versions += [each for each in await stored() if each not in before]


async def unregister(call: ControlCall, versions: Sequence[Version]) -> None:
    await call.run_on_any_broker(_delete, versions)


# -- inside a broker --


def _versions(context: NodeContext, subjects: Collection[str]) -> Work[list[Version]]:
    schemas, versions = schemas_of(context, "a seed's schema").fresh(), list[Version]()
    try:
        known = set((yield from schemas.ask("/subjects")))
        for subject in filter(known.__contains__, subjects):
            versions += [(subject, number) for number in (yield from schemas.ask(f"{subject_path(subject)}/versions"))]
    except NoSchemaError as error:
        raise NotYet(f"the Schema Registry is not available: {error}") from None
    return versions


def _delete(context: NodeContext, versions: Sequence[Version]) -> Work[None]:
    """Delete versions for good, each before those that it may refer to."""
    for subject, number in reversed(versions):
        try:
            for query in "", "?permanent=true":
                yield from (
                    schemas_of(context).fresh().ask(f"{subject_path(subject)}/versions/{number}{query}", None, "DELETE")
                )
        except NoSchemaError:  # the cause of the refusal matters more, for example if another broker was first
            continue
