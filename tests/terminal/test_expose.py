"""`expose` and `forward`, between real processes."""

import json
import shutil
import socket
import subprocess
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from kits.commands import running
from kukuri_sidecar.terminal import local_service
from kukuri_sidecar.terminal.decoding import UnusableInput
from peers import released
from peers.sidecar import DEADLINE_S, ROOT

INVITATION = r"kukuritopic\w+"


class Hello(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"hello")


@contextmanager
def website(port, handler=Hello):
    with ThreadingHTTPServer(("127.0.0.1", port), handler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield
        finally:
            server.shutdown()


@contextmanager
def vite(folder, port, client=ROOT, **settings):
    (folder / "index.html").write_text("<head></head>")
    plugin = json.dumps(client and (client / "packages/node/vite.mjs").as_uri())
    code = f"""
        import {{ createServer }} from "vite";
        import {{ readFileSync }} from "node:fs";
        const plugins = {plugin} ? [(await import({plugin})).kukuri({{ app: "a", ephemeral: true }})] : [];
        const {{ server, pem, ...others }} = {json.dumps(settings)};
        const https = pem && {{ key: readFileSync(pem), cert: readFileSync(pem) }};
        const own = {{ root: {json.dumps(str(folder))}, configFile: false, plugins, ...others }};
        const at = {{ host: "127.0.0.1", port: {port}, strictPort: true, watch: null, https, ...server }};
        await (await createServer({{ ...own, server: at }})).listen();
        console.log("it runs");"""
    with running(
        "--input-type=module", "-e", code, program=["node"], cwd=ROOT / "packages", KUKURI_DEV_KEY="k"
    ) as server:
        server.until("it runs")
        yield


def keyless_client(folder):
    """Return a client whose plugin marks Vite's client and asks for no key, as in an old project."""
    (plugin := folder / "keyless/packages/node/vite.mjs").parent.mkdir(parents=True)
    plugin.write_text("""export const kukuri = () => ({
        name: "kukuri",
        transform: (code, id) => /client.mjs/.test(id) ? `${code};globalThis.__KUKURI_VITE__ = {};` : null,
    });""")
    return folder / "keyless"


def free_port(kind=socket.SOCK_STREAM):
    with socket.socket(type=kind) as free:
        free.bind(("127.0.0.1", 0))
        return free.getsockname()[1]


def get(port):
    with suppress(ConnectionError), socket.create_connection(("127.0.0.1", int(port)), DEADLINE_S) as client:
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return b"".join(iter(lambda: client.recv(4096), b"")).rpartition(b"\n")[2]
    return None


def refusal(*arguments):
    with running(*arguments) as one:
        assert one.end() == 2, one.seen
        return one.seen


def test_a_port_is_read_as_people_bring_it():
    hosts = ("", ":", "LocalHost:", "127.0.0.1:", "[::1]:", "0.0.0.0:", "http://[::]:")
    for typed in (*(f"{host}3000" for host in hosts), " <http://localhost:3000/app?a=1> ", "\uff13\uff1000"):
        assert local_service.read_port(typed) == 3000, typed
    assert [*map(local_service.read_port, ("1", "65535", "https://localhost/"))] == [1, 65535, 443]
    for typed in ("", "0", "65536", "web", "localhost", "http://localhost:0", "http://[:3000"):
        with pytest.raises(UnusableInput, match="from 1 to 65535"):
            local_service.read_port(typed)
    for typed in ("192.0.2.1:3000", "http://other.invalid/", "http://localhost:3000@other.invalid"):
        with pytest.raises(UnusableInput, match=r"not one at (192|other)"):
            local_service.read_port(typed)


@pytest.mark.long
def test_one_friend_gets_in_and_comes_back_with_a_profile(tmp_path):
    port, as_ada, as_ben = free_port(), *(("--data-dir", tmp_path / one) for one in ("ada", "ben"))
    # Without discovery, the invitation finds Ada after her restart only at the same port.
    home = {"KUKURI_SIDECAR_NET__BIND_V4": f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"}
    with running("expose", f"http://localhost:{port}/", *as_ada, **home) as ada:
        invitation = ada.until(INVITATION)[0]
        ada.until("(?s)as localhost.*nothing listens")
        assert "cut short" in refusal("forward", invitation[:-5])
        with socket.create_server(("127.0.0.1", 0)) as taken:
            assert "Choose another" in refusal("forward", invitation, "--port", taken.getsockname()[1])
        with running("forward", invitation, "--name", "Ben\x1b[2J", *as_ben) as ben:
            door = ben.until(r"(?m)^127.0.0.1:(\d+)$")[1]
            ada.until(r"\(Ben \[2J\) has connected")
            assert get(door) is None
            ben.until("the service does not run")
            with website(port):
                ada.until("answers now")
                assert get(door) == b"hello"
            assert "has been used" in refusal("forward", invitation)
            assert ben.end(interrupt=True) == 0
        assert ada.end(interrupt=True) == 0
    (tmp_path / "invitation").write_text(f"# from Ada\n{invitation[:50]}\n{invitation[50:]}\n")
    again = ("forward", "--invitation-file", tmp_path / "invitation", "--port", door, "--json", *as_ben)
    with website(port):
        with running("expose", port, "--json", *as_ada, **home) as ada:
            adas = json.loads(ada.until(r'\{"type":"invitation".*')[0])["topic_id"]
            with running(*again) as ben:
                ben.until(rf'"type":"forward".*"port":{door}')
                assert get(door) == b"hello"
                ben.end(interrupt=True)
        # Ben's profile has Ada's group of the same name, whose people must not reach his port.
        with running("expose", port, "--json", *as_ben) as ben:
            assert json.loads(ben.until(r'\{"type":"invitation".*')[0])["topic_id"] != adas


@pytest.mark.long
def test_other_invitations_are_not_used_up(tmp_path):
    with running("chat", "family", "--group", "--data-dir", tmp_path, "--invite", "member", "--json") as chat:
        assert "not from `expose`" in refusal("forward", chat.until(INVITATION)[0])
    assert "use --invitation-file" in refusal("forward", "--invitation", "secret")


@pytest.mark.long
def test_vite_with_a_keyless_plugin_is_refused_also_in_the_place_of_another_server(tmp_path):
    port = free_port()
    with running("expose", port) as ada:
        ada.until("nothing listens")
        with vite(tmp_path, port):
            ada.until("answers now")
        ada.until("(?s)answers now.*nothing listens")
        with vite(tmp_path, port, keyless_client(tmp_path)):
            assert (ada.end(), "kukuri plugin" in ada.seen) == (2, True)
            said = refusal("expose", port)
            assert ("kukuri plugin" in said, "kukuritopic" in said) == (True, False)


@pytest.mark.long
@pytest.mark.parametrize("case", ["base", "no socket", "https"])
def test_the_plugin_is_recognised(tmp_path, case):
    port, pem = free_port(), str(tmp_path / "key.pem")
    settings = {"base": {"base": "/app/"}, "no socket": {"server": {"ws": False}}, "https": {"pem": pem}}
    if case == "https":
        if not shutil.which("openssl"):
            pytest.skip("it needs openssl")
        line = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
        subprocess.run([*line, "-keyout", pem, "-out", pem], check=True, capture_output=True)
    kinds = {keyless_client(tmp_path): "vite_without_key", released.folder_of(): "vite", ROOT: "vite"}
    for client, kind in kinds.items():
        with vite(tmp_path, port, client, **settings.get(case, {})):
            assert local_service.kind_at(("127.0.0.1", port)) == kind


def test_a_server_with_the_plugins_mark_is_refused():
    """`make test-rest` installs no Vite; the long tests show that the real one has this mark."""

    class Marked(Hello):
        def do_GET(self):
            super().do_GET()
            self.wfile.write(b"globalThis.__KUKURI_VITE__ = {}")

    port = free_port()
    with website(port, Marked), running("expose", port) as ada:
        ada.until(f"kukuri plugin|{INVITATION}")
        assert "kukuritopic" not in ada.seen
        assert ada.end() == 2
