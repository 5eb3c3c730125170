"""Servers for private networks, run by `kukuri-sidecar serve`: DHT nodes, an iroh relay and a pkarr relay."""
