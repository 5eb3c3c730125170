"""Runs the handlers of the blocking client's providers, each call in a thread of its own."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

from kukuri_client.providers import LOG, Question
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
        if question.finds_peers and isinstance(found, Iterator):
            if not all(_respond(question, question.part(peer)) for peer in found):
                return  # Others were faster, or the time is up.
            found = None
        _respond(question, question.answer(found))
    except Exception as error:
        timer.cancel()
        _fail(question, error)
    finally:  # After `sys.exit` in a handler, the timer still refuses the peer.
        question.end()


def _respond(question: Question, params: Json) -> bool:
    return bool(question.process._request("provider.respond", params, TIMEOUT_S)["taken"])


def _fail(question: Question, error: Exception) -> None:
    question.refuse(error)
    try:
        if error is not question.process.exit:
            question.on_error(error, question.event)
    except Exception:
        LOG.exception("on_error of a provider has failed")
