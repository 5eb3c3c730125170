"""What the service needs to know of transfers before it has imported them."""

ALPN = "/iroh-bytes/4"
MAX_BLOBS = 10_000
MAX_DOWNLOADS = 8  # Further ones wait.
MAX_UPLOADS = 64
MAX_WINDOW_BYTES = 12 << 20  # What all downloads together may have under way, beyond QUIC's usual windows.
