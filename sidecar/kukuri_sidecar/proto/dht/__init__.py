"""A node of the Mainline DHT (BEP 5, 32, 42, 43, 44, 51) for one address family.

It finds and stores peers and items, and answers queries when other nodes can reach it. It works on addresses
and bytes, without sockets, and does not interpret the items.
"""
