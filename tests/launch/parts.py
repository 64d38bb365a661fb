"""Parts of a control for test_child.py. A node in a child process imports them."""


def size_of(inside, data):
    yield
    return len(data)


def broker_of(inside):
    yield
    return inside.broker
