"""Tables of Kafka's configuration keys, with their types, defaults and limits.

`python -m compat.recording.release` generates the rows. Begin with `keys.ConfigKey`, which describes the columns.
"""
