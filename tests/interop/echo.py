"""A whole protocol on an ALPN of its own: it sends back what arrives on each bidirectional stream."""

ALPN = "/echo/1"


class Echo:
    def __init__(self, peers):
        self._leases = peers.leases

    def __call__(self, connection):
        return self

    def stream_data(self, connection, stream_id, data, end):
        self._leases.hold(connection.peer, stream_id, ALPN)
        connection.send(stream_id, data, end=end)
        connection.consume(stream_id, len(data))
        if end:
            self._leases.release(connection.peer, stream_id, ALPN)

    def stream_reset(self, connection, stream_id, code):
        self._leases.release(connection.peer, stream_id, ALPN)

    def stream_stopped(self, connection, stream_id, code):
        pass

    def progressed(self, connection):
        pass

    def closed(self, connection, reason):
        pass
