"""IncrementalAlterConfigs (API 44): change individual settings (KIP-339)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string


class IncrementalAlterConfigsRequest(Message, key=44, versions="0-1", flexible="1+"):
    """Change individual settings and keep all others. If `validate_only` is true, the changes are only checked.

    `config_operation` is 0 to set, 1 to delete (reset to the default), 2 to append to a list, and 3 to subtract from a
    list. `resource_type` has the same codes as in DescribeConfigs.
    """

    resources: list[AlterConfigsResource]
    validate_only: bool

    class AlterConfigsResource(Struct):
        resource_type: int8
        resource_name: string
        configs: list[AlterableConfig]

        class AlterableConfig(Struct):
            name: string
            config_operation: int8
            value: string | None


class IncrementalAlterConfigsResponse(Message, key=44, versions="0-1", flexible="1+"):
    """An error for each resource. Either all changes of a resource are applied or none."""

    throttle_time_ms: int32 = 0
    responses: list[AlterConfigsResourceResponse]

    class AlterConfigsResourceResponse(Struct):
        error_code: int16
        error_message: string | None
        resource_type: int8
        resource_name: string
