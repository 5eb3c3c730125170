"""What the service needs to know of transfers before it has imported them."""

ALPN = "/iroh-bytes/4"
HAS_PRIVATE = "private-1"  # This empty folder says at the start that plain copies may have to be erased.
MAX_BLOBS = 10_000
MAX_DOWNLOADS = 8  # Further ones wait.
MAX_DRAFTS = 64
MAX_UPLOADS = 64
MAX_WINDOW_BYTES = 12 << 20  # What all downloads together may have under way, beyond QUIC's usual windows.
KEPT_DAYS = 30  # in the trash
DAY_MS = 86_400_000
MAX_FOLDERS = 1_000
MAX_LISTED_BYTES = 12 << 20  # The records of folders stay in memory. This is about 150,000 files.
