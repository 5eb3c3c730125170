"""Network drivers: the only layer that uses sockets and the wall clock.

Knows bytes and addresses, but no topics and no JSON.
"""
