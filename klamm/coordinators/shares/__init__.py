"""The share coordinator (KIP-932), which stores the delivery state of share partitions.

Begin with `share_shard.py`. The modules are imported only when a broker leads a partition of `__share_group_state`.
"""

from typing import Final

SHARE_STATE_TOPIC: Final = "__share_group_state"
