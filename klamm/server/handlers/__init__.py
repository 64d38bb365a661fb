"""The request handlers, one module per Kafka API. Each module's docstring lists what the API's versions add.

Begin with `network/api_table.py`, which says how each handler is called.
"""
