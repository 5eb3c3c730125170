"""Servers for private networks, run by `kukuri-sidecar serve`: a DHT, a relay and a record server."""
