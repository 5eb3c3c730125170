"""Messages to a single peer (see docs/direct-messages.md). Knows the gossip connections, but no topic.

Only ``direct`` is imported at start-up. The other modules are imported when the first message needs them.
"""
