"""The subset of toxiproxy's HTTP API that sarama's functional tests use, in front of the harness's proxy.

Five proxies, kafka1 to kafka5, forward to the same broker. Each can be disabled and enabled, and supports two faults: `latency` adds to
each round trip, and `reset_peer` resets every connection.
"""
import http.server
import json
import threading

from fencepost_harness.proxy import Proxy

LINKS = 5


class Link:
    """What toxiproxy calls a proxy: one port that forwards to the broker, and refuses connections while it is disabled."""

    def __init__(self, name, port, target):
        self.name = name
        self.port = port
        self.target = target
        self.toxics = []
        self.proxy = Proxy(port, target)

    def shown(self):
        """Describes the proxy in toxiproxy's format."""
        return {'name': self.name, 'listen': f'127.0.0.1:{self.port}', 'upstream': f'127.0.0.1:{self.target}',
                'enabled': self.proxy is not None, 'toxics': self.toxics}

    def enable(self):
        """Starts listening if necessary, with exactly the faults in `toxics`."""
        self.proxy = self.proxy or Proxy(self.port, self.target)
        self.proxy.mend()
        latency_s = sum(toxic['attributes'].get('latency', 0) for toxic in self.toxics if toxic['type'] == 'latency') / 1000
        # The proxy delays both directions.
        self.proxy.delay(latency_s / 2)
        if any(toxic['type'] == 'reset_peer' for toxic in self.toxics):
            self.proxy.cut(reset=True)

    def disable(self):
        """Stops listening and closes all connections."""
        if self.proxy:
            self.proxy.close()
            self.proxy = None

    def add(self, toxic):
        self.toxics.append(toxic)
        if self.proxy:
            self.enable()


class Toxiproxy(http.server.HTTPServer):
    """Serves on `port` for the length of a `with` block. The links have the ports from `first` on."""

    def __init__(self, port, first, target):
        super().__init__(('127.0.0.1', port), Handler)
        self.links = {f'kafka{n + 1}': Link(f'kafka{n + 1}', first + n, target) for n in range(LINKS)}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        for link in self.links.values():
            link.disable()

    def act(self, method, path, body):
        """Executes a request and returns the status and body."""
        parts = path.strip('/').split('/')
        if (method, parts) == ('POST', ['reset']):
            for link in self.links.values():
                link.toxics.clear()
                link.enable()
            return 204, None
        link = self.links.get(parts[1]) if len(parts) > 1 and parts[0] == 'proxies' else None
        if link is None:
            return 404, {'error': 'no such proxy'}
        if method == 'POST' and parts[2:] == ['toxics']:
            link.add(body)
            return 200, body
        if method == 'POST' and body.get('enabled', True):
            link.enable()
        elif method == 'POST':
            link.disable()
        return 200, link.shown()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.loads(self.rfile.read(int(self.headers.get('Content-Length', 0))) or b'{}')
        status, told = self.server.act(self.command, self.path, body)
        self.send_response(status)
        self.send_header('Content-Type', 'application/json')
        self.end_headers()
        if told is not None:
            self.wfile.write(json.dumps(told).encode())

    do_POST = do_GET

    def log_message(self, *_):
        """Each test makes several calls, which would bury its output."""
