"""The request handlers, one module per Kafka API. Each module's docstring lists what the API's versions add.

Begin with `network/api_table.py`, which says how each handler is called.

For Produce, one pass checks a batch's header, CRC and records (`kproto/record_walk.py`). klamm corrects header fields
that do not match the records, and sets the base offset and leader epoch in place. Small batches are written at once,
and large ones by a writer thread (`runtime/io_thread.py`). If checking a batch would block the event loop, for example
because it decompresses to 100 MB, the check runs on a thread, and later batches of that partition wait for it.
"""
