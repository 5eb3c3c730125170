"""Stands in for a sidecar where Node starts one: `stand_in.py FOLDER ARGUMENT...`. See ``peers.stand_ins``.

It imports only what is built in, because a quick start is its purpose.
"""

import _socket
import marshal
import posix
import sys

line = _socket.socket(type=_socket.SOCK_SEQPACKET, family=_socket.AF_UNIX)
line.connect(f"{sys.argv[1]}/socket")
stdio = b"".join(fd.to_bytes(4, sys.byteorder) for fd in range(3))
request = marshal.dumps((posix.getpid(), sys.argv[2:], posix.environ, posix.getcwd()))
line.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, stdio)])
posix.closerange(0, 3)  # The pipes must end with the sidecar.
code = int(line.recv(8))
if code < 0:
    posix.kill(posix.getpid(), -code)
posix._exit(code)
