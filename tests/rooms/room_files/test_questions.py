"""A question that cannot be read, such as one of a later version, is reset and ends no task."""

from unittest.mock import Mock

import pytest

from kukuri_sidecar.rooms.blobs.streams import Channel, Stream
from kukuri_sidecar.rooms.room_files.answers import Answers
from kukuri_sidecar.wire.blob_request import UNAVAILABLE
from kukuri_sidecar.wire.room_files import SEALED_NAME_BYTES, Question, Resume, encode_question

RESUMING = encode_question(Question(True, bytes(16), bytes(32), bytes(SEALED_NAME_BYTES), Resume(1)))


@pytest.mark.anyio
@pytest.mark.parametrize("data", [b"", RESUMING[:-1], RESUMING + b"\0", b"\3" + RESUMING[1:]], ids=len)
async def test_an_unreadable_question_is_reset(data):
    connection = Mock(is_closed=False)
    stream = Stream(Channel(connection), 0)
    stream.arrived(data, end=True)
    await Answers(Mock()).serve(stream)
    connection.reset.assert_called_once_with(0, UNAVAILABLE)
