"""Local TCP connections in memory, between a sidecar and the programs on its laptop."""

import contextvars

from sim.town.loop import RUNNING


class LocalSocket:
    """The sidecar sees ``net.local_socket.LocalSocket``. The program has ``send``, ``got`` and ``ending``."""

    def __init__(self):
        self._loop, self._context = RUNNING.get().laptop.town.loop, contextvars.copy_context()
        self._unread, self._is_shut, self._reader = bytearray(), False, None
        self.sent, self.got = bytearray(), bytearray()
        self._is_aborted = False
        self.ending = None  # "end" or "reset"

    def send(self, data):
        """No data closes this direction."""
        self.sent += data
        self._unread += data
        self._is_shut |= not data
        self._wake()

    def abort(self):
        self._is_aborted = True
        self.send(b"")

    @classmethod
    async def connect(cls, place, *_, **__):
        RUNNING.get().ports[place](made := cls())
        return made

    def port(self, *, of_other):
        return None

    def on_readable(self, callback):
        self._reader = callback
        self._wake()

    def on_writable(self, callback):
        """Do nothing, as the program takes everything at once."""

    def read(self, most):
        if self._is_aborted:
            raise ConnectionResetError
        data, self._unread = bytes(self._unread[:most]), self._unread[most:]
        return data if data or self._is_shut else None

    def write(self, data):
        if self._is_aborted:
            raise BrokenPipeError
        self.got += data
        return len(data)

    def end_writing(self):
        self.ending = "end"

    def close(self, *, is_clean=False):
        self._reader, self.ending = None, "end" if is_clean else "reset"

    def _wake(self):
        if self._reader and (self._unread or self._is_shut):
            self._loop.call_soon(lambda: self._reader and self._reader(), context=self._context)


class LocalListener:
    def __init__(self, place, accepted):
        self._ports, context = RUNNING.get().ports, contextvars.copy_context()
        self.place = place or max(self._ports, default=40_000) + 1

        def connect():
            accepted(made := LocalSocket())
            return made

        self._ports[self.place] = lambda: context.run(connect)

    def close(self):
        del self._ports[self.place]
