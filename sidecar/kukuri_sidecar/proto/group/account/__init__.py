"""An account: one human's devices, which follow each other into groups. See docs/wire/accounts.md.

The devices share a hidden group, the *home*, whose only admin is the *paper device* that the recovery secret
gives. No step depends on remembering the one before it: ``Account.work`` compares the logs, the home's
entries and the saved *ledger* with what should be, and does what is missing. So a kill can come anywhere.

``home`` reads who is in the account, and ``paper`` changes that. ``survey`` gathers what a device knows.
``sharing`` writes its entries, ``entering`` picks its way into a group, and ``removing`` shuts devices out.
``applying`` lets only one device ask for a group's approval.
``status`` explains the result, and ``core`` puts these together for a ``driver``.
"""
