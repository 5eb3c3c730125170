"""Runs the handlers of the blocking client's providers, each call in a thread of its own."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

from kukuri_client.errors import RpcError
from kukuri_client.provider_parts import Parts
from kukuri_client.providers import LOG, Question, entries_of
from kukuri_client.session import TIMEOUT_S, Json


class Provider:
    """What ``Kukuri.provide`` returns."""

    def __init__(self, stop: Callable[[], object]) -> None:
        self._stop = stop

    def stop(self) -> None:
        """Get no more questions, also after a restart. A second call does nothing."""
        self._stop()


def start_answer(question: Question) -> None:
    """Answer a question in the background."""
    threading.Thread(target=_answer, args=(question,), name="kukuri-provider", daemon=True).start()


def _answer(question: Question) -> None:
    timer = threading.Timer(question.left_s, lambda: _fail(question, question.late()))
    timer.daemon = True
    try:
        if question.is_admission:
            timer.start()
        found = question.handler(question.event)
        timer.cancel()
        if question.finds_peers:
            _send_peers(question, found)
        else:
            _respond(question, question.answer(found))
    except Exception as error:
        timer.cancel()
        _fail(question, error)
    finally:  # After `sys.exit` in a handler, the timer still refuses the peer.
        question.end()


def _send_peers(question: Question, found: object) -> None:
    parts = Parts(question.event["request_id"], is_yielded=isinstance(found, Iterator))
    for peer in entries_of(found):
        if not question.left_s or (parts.add(peer) and not _send_part(question, parts, done=False)):
            break  # The time is up, or others were faster.
    else:
        _send_part(question, parts, done=True)
    if complaint := parts.complaint():
        _report(question, complaint)


def _send_part(question: Question, parts: Parts, *, done: bool) -> bool:
    while params := parts.params(done=done):
        try:
            is_taken = _respond(question, params)
        except RpcError as error:
            parts.on_refused(error)
        else:
            parts.on_sent()
            return is_taken
    return True


def _respond(question: Question, params: Json) -> bool:
    return bool(question.process._request("provider.respond", params, TIMEOUT_S)["taken"])


def _fail(question: Question, error: Exception) -> None:
    question.refuse(error)
    _report(question, error)


def _report(question: Question, error: Exception) -> None:
    try:
        if error is not question.process.exit:
            question.on_error(error, question.event)
    except Exception:
        LOG.exception("on_error of a provider has failed")
