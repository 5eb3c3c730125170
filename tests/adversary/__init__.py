"""Attacks on a running node, one program per threat, judged by what honest peers observe.

`street` is the network; `gang` drives hostile endpoints; `floods`, `intruders` and `members` are the attacks;
`arena` runs one of them against a `victim` among honest peers; `report` runs all of them (`make adversary`).
`histories` is the attack on a topic's history, and `keepers` are the honest members of that topic.
`liars` surround a key in the DHT, for `tests/interop/test_dht_liars.py`.
"""
