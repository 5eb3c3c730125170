"""Access to the services of a real node."""


def service(node, kind):
    (found,) = (one for one in node.context.services if isinstance(one, kind))
    return found
