"""Parts of a control for test_child.py. A node in a child process imports them."""


def size_of(context, data):
    return len(data)


def broker_of(context):
    return context.broker
