"""Who is in one topic: each member signs a record, and neighbours flood the newest (docs/wire/delivery.md).

Records are renewed rarely. A crash is noticed by the member's neighbours, which flood a suspicion that only
a newer record refutes, as in SWIM (Das et al., DSN 2002). ``roll`` decides who is here, ``records`` signs and
verifies, and ``neighbor`` paces what is sent. A record's life counts from its arrival, so no clocks need to
agree.
"""
