"""What only the history of a public topic does, where anybody can write (docs/reference/public-topics.md).

- ``store.py`` extends the store: it takes nothing of refused authors, and knows the floors of single ones.
- ``ledger.py`` has the further tables and the allowances, and ``retention.py`` chooses what rolls out.
- ``refusals.py`` erases what refused authors have written, and has it fetched again after an undo.
"""
