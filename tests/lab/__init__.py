"""Hosts as network namespaces, joined by links with delay, loss and cuts; independent of sidecars."""
