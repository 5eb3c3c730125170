"""Generates the contract from the methods, events and errors.

``document`` builds the OpenRPC document, which the server needs too. The other modules turn it into the files
of ``rpc-schema/``, and are imported only to write or check those.
"""
