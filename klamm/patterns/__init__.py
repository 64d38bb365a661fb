"""Regular expressions with the syntax of RE2/J, matched in linear time.

Kafka uses RE2/J for patterns that clients send, such as topic subscriptions. Begin with `compile_pattern` in
`automaton.py`.
"""
