"""A group: a topic whose members stand in a signed log (docs/wire/groups.md).

``log`` stores the records that their own past authorises, ``roster`` says which of them count, and
``keyring`` opens the epochs. ``group`` writes one device's records, ``exchange`` compares logs with peers,
and ``access`` judges and seals envelopes.
"""
