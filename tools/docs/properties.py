"""A Griffe extension for the API reference. zensical.toml loads it."""

from __future__ import annotations

from typing import Any

import griffe


class OverridableAsProperty(griffe.Extension):
    """Shows the methods decorated with `@overridable` as the properties that they are to a caller."""

    def on_class_members(self, *, cls: griffe.Class, **kwargs: Any) -> None:
        for name, member in list(cls.members.items()):
            if not isinstance(member, griffe.Function):
                continue
            if any(decorator.callable_path.endswith(".overridable") for decorator in member.decorators):
                attribute = griffe.Attribute(
                    name, annotation=member.returns, docstring=member.docstring, lineno=member.lineno
                )
                attribute.labels.add("property")
                cls.del_member(name)
                cls.set_member(name, attribute)
