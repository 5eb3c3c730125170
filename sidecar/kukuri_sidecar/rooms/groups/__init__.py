"""Groups: topics whose members stand in a signed log (docs/reference/groups.md).

``service`` gives each topic a part, which in a group loads a ``membership``. That drives ``proto.group``: it
has the ``log_saver`` write the ``log_file``, opens the ``gate``, tells the host of its ``people``, and
applies the log's ``retractions`` to the history. ``late`` reports and undoes what arrives after its device
has gone. ``invitations`` has the dates that the log lacks.
"""
