"""A hole among private messages is no gap for the host."""

from types import SimpleNamespace

import pytest

from kits.group_kit import NOW_MS, admitted, founded
from kukuri_sidecar.node.topics.delivery_driver import DeliveryDriver
from kukuri_sidecar.node.topics.envelopes import Envelopes, Series
from kukuri_sidecar.proto.delivery.log import Log, Logged
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.wire.envelope import parse_envelope


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("role", ["member", "keeper"])
@pytest.mark.parametrize("seen", Series)
def test_only_gaps_that_are_known_to_be_private_are_left_out(seen, role, is_stored):
    ada = founded()
    access, log, events = GroupAccess(admitted(ada, role)), Log(), []
    envelopes, sessions, stored = Envelopes(ada.device, ada.rng), {}, {}
    for series in Series:
        to = ada.own.person.key if series is Series.PRIVATE else None
        content = envelopes.seal(
            GroupAccess(ada),
            b"",
            series,
            ts_ms=NOW_MS,
            is_logged=series is not Series.NEIGHBORS,
            to_person=to,
        )
        envelope = parse_envelope(content)
        assert access.admit(envelope)
        session = sessions[series] = log.session(access.topic_id, envelope.session_key)
        session.keep = series is not Series.LIVE_ONLY
        if series is seen and is_stored:
            stored[session.key] = [(1, b""), (2, content)]
        elif series is seen:
            log.add(session, 1, Logged(content, 0.0, envelope.author, 0))
    driver = SimpleNamespace(
        _topic_hex="", store=SimpleNamespace(numbered=lambda key, *_: stored.get(key, ()))
    )
    driver.topic = SimpleNamespace(access=access)
    driver._around = SimpleNamespace(context=SimpleNamespace(emit=events.append))
    driver.core = SimpleNamespace(
        state=SimpleNamespace(topic_id=access.topic_id, access=access, log=log, driver=driver)
    )
    for series in (Series.KEPT, Series.LIVE_ONLY):
        DeliveryDriver.gap(driver, sessions[series], 3, 4)
    assert len(events) == 2
    DeliveryDriver.gap(driver, sessions[Series.PRIVATE], 3, 4)
    assert len(events) == (2 if role == "member" and seen in (Series.KEPT, Series.PRIVATE) else 3)
    events.clear()
    access.refused = frozenset([sessions[Series.KEPT].author])  # What a refused author skips is no loss.
    DeliveryDriver.gap(driver, sessions[Series.KEPT], 3, 4)
    assert events == []
