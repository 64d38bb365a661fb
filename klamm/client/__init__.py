"""The client side of Kafka's protocol, for commands, tests, the REST API and the console.

Each thing that a client does exists once, as an operation: a generator without I/O that returns plain values and raises
KafkaError. The modules are named after their subjects, such as `topics.py`, `producing.py` and `groups.py`. Begin with
`operation.py`, which has what operations yield, and `routing.py`, which retries when a leader or coordinator has moved.

A driver runs operations. `blocking.py` is the one for programs without an event loop:

    with Client(["localhost:9092"], time) as client:
        client.run(topics.create_topic("orders", partitions=3))

To write another driver, call `send` on the generator in a loop. Do what each yielded value asks for, and resume the
generator with the result, or throw a KafkaError into it:

    None                the end of a step: an event loop runs other work first
    Send                the response, as a decoder would return it, or KafkaError
    list of Send        a list with the response or KafkaError of each; they are sent at the same time
    FindLeaders         topic -> its TopicLeaders or KafkaError
    FindCoordinator     the id of a broker, or KafkaError
    FindCoordinators    a list of the ids of brokers, or KafkaError
    Backoff             False if `pause_ms` returns None; otherwise forget cached lookups, pause, and resume with True
    Offload             the result of the function, or its exception; an event loop calls it on a thread

A driver inside a node answers the three lookups from its metadata image. Replication and Raft have their own fetchers,
on the connections of `channel.py`.
"""
