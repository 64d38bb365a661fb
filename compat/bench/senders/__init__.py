"""Programs that send one record at a time with a real client library, each until it is acknowledged.

All have the arguments BOOTSTRAP TOPIC PARTITIONS VALUE [SETTING=VALUE]...; a step sends a record to each of the first
PARTITIONS partitions. For each line of input, a number of seconds, they repeat the step for that long, at least once,
and print the number of steps.
"""
