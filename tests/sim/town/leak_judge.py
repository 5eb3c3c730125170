"""The judge of ``leak_lives``: no new address and nothing that is newly written reaches an outsider.

It reads every packet that his node decrypts or gets in plain, so it also sees what an honest sidecar drops
and a modified one would keep. Sealed data counts too, although he may lack its key.
"""

import socket
from contextlib import asynccontextmanager

from aioquic.quic import crypto

from kukuri_sidecar.net import relay_link
from kukuri_sidecar.wire import keys
from sim.town.expectations import Broken
from sim.town.loop import RUNNING
from sim.town.servers import Relay
from sim.town.system import OURS, Socket

HIS_RELAY = "http://11.0.0.2/"
SAMPLE_BYTES = 12  # of a ciphertext, by which it is recognised
FIRST_ROUTER = 0xB7C3  # The four bytes of an address such as 12.0.1.2 would also occur by chance.


class Judge:
    def __init__(self, town, patch, counts):
        self._town, self._counts = town, counts
        self._outsiders, self._his_ips = [], set()
        self._new_ips = {}  # Each has the name of its member.
        self._secrets = {}  # What the bytes are that he must not get.
        self._findings = {}  # When each was first made.
        town.install(OURS)  # Or the first laptop would replace what is watched here.
        town.internet.count = FIRST_ROUTER
        self._watch_the_internet(patch)
        self._watch_his_packets(patch)
        self._watch_sealing(patch)

    def suspect(self, laptop):
        self._outsiders.append(laptop)
        self._his_ips.add(laptop.router.ip)

    def has_moved(self, member):
        self._new_ips[ip := member.router.ip] = member.name
        for form in (ip.encode(), socket.inet_aton(ip)):
            self._secrets[form] = f"learns the new address of {member.name}"
        self._counts["new addresses"] += 1

    def is_written(self, text, what):
        self._secrets[text.encode()] = f"gets {what}"
        self._counts["new writes"] += 1

    def gets(self, data):
        for secret, finding in self._secrets.items():
            if secret in data:
                self._find(finding)

    def judge(self):
        if self._findings:
            found = (f"{what} at {at:.1f} s" for what, at in self._findings.items())
            raise Broken(f"the outsider {'; '.join(found)}")

    def _find(self, what):
        self._findings.setdefault(what, self._town.now)

    def _watch_the_internet(self, patch):
        carry, connect = self._town.internet.carry, relay_link.connect
        his_relay = Relay(self._town.loop, self._town.rng)

        def carrying(data, sender, source, to):
            if source[0] in self._new_ips and to[0] in self._his_ips:
                self._find(f"gets a packet from the new address of {self._new_ips[source[0]]}")
            carry(data, sender, source, to)

        @asynccontextmanager
        async def calling_his_relay():
            if name := self._new_ips.get(RUNNING.get().laptop.router.ip):
                self._find(f"is called at his relay from the new address of {name}")
            connection = his_relay.open(RUNNING.get())
            try:
                yield connection
            finally:
                his_relay.close(connection)

        def connecting(url, *protocols, **options):
            return calling_his_relay() if url.startswith(HIS_RELAY) else connect(url, *protocols, **options)

        patch.setattr(self._town.internet, "carry", carrying)
        patch.setattr(relay_link, "connect", connecting)

    def _watch_his_packets(self, patch):
        arrive, exchange, make = Socket.arrive, self._town.pkarr.exchange, crypto.AEAD.__init__

        def arriving(udp, data, source):
            if udp.laptop in self._outsiders and self._town.dht.has(source):
                self.gets(data)
            arrive(udp, data, source)

        async def exchanging(router, *request):
            reply = await exchange(router, *request)
            if router.ip in self._his_ips:
                self.gets(reply.body)
            return reply

        def making(aead, *arguments, **options):
            make(aead, *arguments, **options)
            if getattr(RUNNING.get(), "laptop", None) in self._outsiders:
                aead._aead = _ReadAlong(aead._aead, self._decrypts)

        patch.setattr(Socket, "arrive", arriving)
        patch.setattr(self._town.pkarr, "exchange", exchanging)
        patch.setattr(crypto.AEAD, "__init__", making)

    def _decrypts(self, packet):
        self._counts["packets that he decrypted"] += 1
        self.gets(packet)

    def _watch_sealing(self, patch):
        encrypt = keys.crypto_aead_xchacha20poly1305_ietf_encrypt

        def encrypting(plain, *rest):
            sealed = encrypt(plain, *rest)
            found = (what for one, what in self._secrets.items() if what.startswith("gets") and one in plain)
            if what := next(found, None):
                self._secrets[sealed[:SAMPLE_BYTES]] = f"{what.removesuffix(', sealed,')}, sealed,"
            return sealed

        patch.setattr(keys, "crypto_aead_xchacha20poly1305_ietf_encrypt", encrypting)


class _ReadAlong:
    """A cipher that also shows what it decrypts."""

    def __init__(self, cipher, show):
        self._cipher, self._show = cipher, show

    def __getattr__(self, name):
        return getattr(self._cipher, name)

    def decrypt(self, *arguments):
        self._show(plain := self._cipher.decrypt(*arguments))
        return plain
