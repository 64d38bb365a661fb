"""Programs that send one record at a time with a real client library, and wait for each acknowledgement.

Each takes the arguments BOOTSTRAP TOPIC PARTITIONS VALUE [SETTING=VALUE]... One step sends a record to each of the
first PARTITIONS partitions. Each input line is a number of seconds: the program repeats the step for that long, at
least once, and prints the number of steps.
"""

from typing import Final

TRANSACTIONAL_PRODUCERS: Final = 10
"""In one step of the sender "transactions", this many producers each commit a transaction."""
