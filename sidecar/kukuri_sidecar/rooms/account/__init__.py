"""Accounts: groups follow the person (docs/reference/accounts.md).

``service`` is all that a node without an account imports. ``account`` answers the host and runs the rules of
``proto.group.account``, whose ``driver`` reaches the groups and the disk. ``entering`` joins the home, and
``store`` shows the person's settings. ``fetching`` gets all that another device holds, whose ``giving``
answers; both take an ``inventory`` of each group. ``fetching_files`` goes by that device's ``holdings``.
``completeness`` says where something may be missing. By ``confirming``, a device that is about to erase its
groups has another fetch once more.
"""
