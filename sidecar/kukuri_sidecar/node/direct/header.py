"""The header of the stream for direct messages, which stands in place of a topic id."""

from kukuri_sidecar.wire.ids import TopicId

DIRECT_STREAM = TopicId(b"kukuri-sidecar/direct/1".ljust(32, b"\0"))
