"""``doctor --meet``: temporary nodes find and dial each other through the servers of the configuration.

No row holds an address, id, topic or path, so all of them can go into a bug report.
"""
