"""Hosts as people have them: a developer's laptop, and a desk in an office. Needs root and Linux."""

import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.router import DEBIAN, START_S

TINYPROXY, MICROSOCKS = (DEBIAN / "usr" / "bin" / name for name in ("tinyproxy", "microsocks"))
SSHD = DEBIAN / "usr" / "sbin" / "sshd"
NGINX = DEBIAN / "usr" / "sbin" / "nginx"
needs_proxies = pytest.mark.needs("lab", "debian")
BRIDGES = ("docker0", *(f"br-{number:012x}" for number in range(4)), "virbr0", "vmnet8", "lab-bridge")
VPN_MTU = 1420
PROXY_PORT = 3128


def add_card(host, name, address):
    """Add an interface that leads nowhere."""
    host.ip(f"tuntap add {name} mode tap", f"addr add {address} dev {name}", f"link set {name} up")


def add_bridges(host):
    """Give the host eight networks of containers and virtual machines, one with a name that tells nothing."""
    for number, name in enumerate(BRIDGES):
        add_card(host, name, f"172.{17 + number}.0.1/16")


def laptop(net):
    """Add a host with eight bridges, whose only way out is a VPN behind a router."""
    host = net.host(nat="home")
    add_bridges(host)
    add_card(host, "wlan0", "192.168.250.10/24")
    host.ip("link set eth0 down", f"link set eth0 name wg0 mtu {VPN_MTU} up", "route add default dev wg0")
    net.mtu(host, VPN_MTU)
    return host


def office(net, proxy):
    """Add a host that sends no UDP, and reaches nothing but the host ``proxy``."""
    host = net.host(nat="home")
    host.ip(
        "route add blackhole default table 99",
        "rule add pref 10 ipproto udp lookup 99",
        f"rule add pref 11 to {proxy.address} lookup main",
        "rule add pref 12 lookup 99",
    )
    return host


@contextmanager
def _listening(host, port, command):
    with subprocess.Popen([*host.prefix, *map(str, command)], stdout=subprocess.DEVNULL) as process:
        try:
            deadline = time.monotonic() + START_S
            while f":{port:04X} 00000000:0000 0A" not in host.read("/proc/net/tcp"):
                assert process.poll() is None, command
                assert time.monotonic() < deadline, command
                time.sleep(0.02)
            yield
        finally:
            process.kill()


@contextmanager
def http_proxy(host, folder, password):
    """Run Debian's tinyproxy for the user `me`; yields its address."""
    settings = folder / "tinyproxy.conf"
    settings.write_text(f"Port {PROXY_PORT}\nListen {host.address}\nBasicAuth me {password}\n")
    with _listening(host, PROXY_PORT, [TINYPROXY, "-d", "-c", settings]):
        yield f"{host.address}:{PROXY_PORT}"


@contextmanager
def socks_proxy(host, password):
    """Run Debian's microsocks for the user `me`; yields its address."""
    with _listening(host, 1080, [MICROSOCKS, "-i", host.address, "-u", "me", "-P", password]):
        yield f"{host.address}:1080"


@contextmanager
def nginx(host, folder, backends):
    """Run Debian's nginx as a reverse proxy for the host's IPv6 address alone. ``backends`` is by port."""
    folders = "".join(f"{one}_temp_path .;" for one in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    upgrade = "proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;"
    servers = "".join(
        f"server {{ listen {port}; listen [::]:{port}; return 400; }}"
        f"server {{ listen [::]:{port}; server_name [{host.address_v6}];"
        f"location / {{ proxy_pass http://{to}; }} }}"
        for port, to in backends.items()
    )
    (folder / "nginx.conf").write_text(
        "daemon off; master_process off; user root; pid nginx.pid; events {}"
        f"http {{ access_log off; proxy_http_version 1.1; {folders} {upgrade} {servers} }}"
    )
    with _listening(host, max(backends), [NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]):
        yield


@contextmanager
def private_tls(host, folder):
    """Serve the host's port 80 by TLS at port 443; yields the file of the private authority."""
    authority, server = folder / "authority.pem", folder / "server.pem"
    new = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-days",
        "2",
    ]
    signed = ["-CA", authority, "-addext", f"subjectAltName=IP:{host.address}"]
    signed += ["-addext", "basicConstraints=CA:FALSE"]
    for path, more in ((authority, ["-addext", "keyUsage=keyCertSign"]), (server, signed)):
        line = [*new, "-subj", f"/CN={path.stem}", *more, "-keyout", path, "-out", path]
        subprocess.run(line, check=True, capture_output=True)
    front = Path(__file__).parents[1] / "peers" / "tls_front.py"
    with _listening(host, 443, [sys.executable, front, host.address, server]):
        yield authority


@contextmanager
def ssh_server(host, folder):
    """Run Debian's sshd at port 22 with new keys; yields the command of a client for the user `friend`."""
    for name in ("host_key", "user_key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True)
    (folder / "known_hosts").write_text(f"home {(folder / 'host_key.pub').read_text()}")
    (folder / "passwd").write_text(f"friend:*:0:0::{folder}:/bin/sh\nsshd:*:65534:65534::/:/bin/false\n")
    # Newer releases of OpenSSH start further programs, by the paths that they would have if installed.
    parts = {name: DEBIAN / f"usr/lib/openssh/sshd-{name.lower()}" for name in ("Session", "Auth")}
    paths = "".join(f'Sshd{name}Path "{path}"\n' for name, path in parts.items() if path.exists())
    (folder / "sshd.conf").write_text(
        f'HostKey "{folder}/host_key"\nAuthorizedKeysFile "{folder}/user_key.pub"\n'
        f"AuthenticationMethods publickey\nStrictModes no\nPidFile none\nLogLevel ERROR\n{paths}"
    )
    # sshd needs a user and a folder of its own. A host's mounts are private, so the machine gets neither.
    script = 'mount --bind "$0" /etc/passwd && mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd'
    libraries = ":".join(map(str, DEBIAN.glob("**/lib/*-linux-gnu*")))
    server = ["env", f"LD_LIBRARY_PATH={libraries}", SSHD, "-4De", "-f", folder / "sshd.conf"]
    (folder / "ssh.conf").write_text(
        f'User friend\nIdentityFile "{folder}/user_key"\nUserKnownHostsFile "{folder}/known_hosts"\n'
        "HostKeyAlias home\nIdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\n"
    )
    with _listening(host, 22, ["sh", "-c", f'{script} && exec "$@"', folder / "passwd", *server]):
        yield ["ssh", "-F", str(folder / "ssh.conf")]


@contextmanager
def web_server(host, folder):
    """Serve a folder at port 80."""
    with _listening(host, 80, [sys.executable, "-m", "http.server", "-b", "0.0.0.0", "-d", folder, 80]):
        yield
