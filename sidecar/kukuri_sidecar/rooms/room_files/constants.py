"""What the service needs to know before it has imported the rest."""

from kukuri_sidecar.wire.ids import TopicId

ALPN = "/kukuri-sidecar/room-files/1"
# The header of the stream of references has this value in place of a topic id.
FILES_STREAM = TopicId(b"kukuri-sidecar/room-files/1".ljust(32, b"\0"))
FRAME_BYTES = 64 << 10
INDEX_FILE, SEALED_FOLDER = "room-files.sqlite", "sealed-files"
MAX_KEEPERS = 8  # A topic remembers this many that have said that they keep files.
SPARES_TRASH = b"spare"  # After a topic's id, this names its spare copies in the table of the trash.
PAUSE_S = 0.1  # between two looks at a busy topic, and so between two frames to a peer
STEP_PAUSE_S = 0.005  # while a long history is read
RETRY_S = 10.0  # after a failure of the disk
