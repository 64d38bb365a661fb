"""The client side of the Kafka protocol, used by commands, tests, the REST API and the console.

Each client action is implemented once, as an operation: a generator that does no I/O, returns plain values and raises
KafkaError. The modules are named after their subjects, such as `topics.py`, `producing.py` and `groups.py`. Begin with
`operation.py`, which defines what operations yield, and `routing.py`, which retries when a leader or coordinator has
moved. A result is complete, or the operation says what it leaves out (`completeness.py`).

A driver runs operations and does their I/O. `blocking.py` is the driver for programs without an event loop:

    with Client(["localhost:9092"], time) as client:
        client.run(topics.create_topic("orders", partitions=3))

To write another driver, call `send` on the generator in a loop. Do what each yielded value asks for, and resume the
generator with the result, or throw a KafkaError into it:

    yielded value       result
    None                None; an event loop should run other callbacks first
    Send                the decoded response, or KafkaError
    list of Send        a list with the response or KafkaError of each; they are sent concurrently
    FindLeaders         a dict from topic to TopicLeaders or KafkaError
    FindCoordinator     a broker id, or KafkaError
    FindCoordinators    a list of broker ids, or KafkaError
    Backoff             False if `pause_ms` returns None; otherwise clear cached lookups, pause, and resume with True
    ReadClock           a monotonic time in milliseconds
    Unobserved          the operation's result, or KafkaError
    Incomplete          None; show the user what the result lacks, if there is a user
    Notice              None; show the warning to the user, if there is one
    WantsWarnings       whether the driver shows such warnings
    Offload             the function's result or exception; an event loop should call it in a thread

A driver inside a node answers the three lookups from its metadata image. Replication and Raft do not use operations:
they have their own fetchers, built on `channel.py`.
"""
