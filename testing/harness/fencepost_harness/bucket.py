"""A mock of one S3 bucket, in memory and on loopback. It has conditional writes, ranges and pages of 1,000 names, and checks no signature."""
import asyncio
import base64
import bisect
import contextlib
import enum
import hashlib
import os
import re
import threading
import urllib.parse
from collections.abc import Callable, Mapping
from typing import NamedTuple

from .process import new_port
from .waiting import WAIT_S

NAME = 'bucket'
PAGE_NAMES = 1000


def environment(**variables: str) -> dict[str, str]:
    """Ours without its cloud account and proxies, so that a test reaches only what it has started."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith('AWS_') and not name.lower().endswith('_proxy')}
    return kept | {'AWS_EC2_METADATA_DISABLED': 'true'} | variables


class Request(NamedTuple):
    """`kind` is LIST or the method of HTTP. The `key` of a listing is its prefix."""

    kind: str
    key: str


class Response(NamedTuple):
    status: int
    content: bytes = b''
    header: str = ''


class Break(enum.Enum):
    STALL = 'falls silent in the middle of the content'
    CUT = 'closes the connection there'


def error(status: int, code: str) -> Response:
    return Response(status, f'<Error><Code>{code}</Code></Error>'.encode())


class Bucket:
    """As a context manager it closes on exit. `trouble` and `on_upload` are called on the server's thread."""

    def __init__(self) -> None:
        self.requests: list[Request] = []
        self.downloaded_bytes = 0
        self.latency_s = 0.0
        # What a listing takes beyond that, as when it passes over delete markers.
        self.listing_s = 0.0
        # Garage ignores If-None-Match.
        self.has_conditional_writes = True
        # These are listed, but cannot be read, as in Glacier.
        self.archived: set[str] = set()
        # With a default retention of Object Lock, Amazon takes only uploads that have a checksum.
        self.is_locked = False
        self.trouble: Callable[[Request], Response | Break | None] = lambda _: None
        self.on_upload: Callable[[str, bytes], object] = lambda _key, _content: None
        self._objects: dict[str, bytes] = {}
        self._keys: list[str] = []
        self._lock = threading.Lock()
        self._port = new_port()
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(asyncio.start_server(self._talk, '127.0.0.1', self._port))
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def __enter__(self) -> 'Bucket':
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._hang_up(), self._loop).result(WAIT_S)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def variables(self) -> dict[str, str]:
        """What a client needs in its `environment`."""
        return {'AWS_ENDPOINT_URL': f'http://127.0.0.1:{self._port}', 'AWS_ACCESS_KEY_ID': 'a-test-key', 'AWS_SECRET_ACCESS_KEY': 'a-test-secret',
                'AWS_REGION': 'us-east-1', 'AWS_ALLOW_HTTP': 'true', 'AWS_EC2_METADATA_DISABLED': 'true'}

    def objects(self) -> dict[str, bytes]:
        with self._lock:
            return dict(self._objects)

    def replace(self, objects: Mapping[str, bytes]) -> None:
        """Replaces all objects at once."""
        with self._lock:
            self._objects, self._keys = dict(objects), sorted(objects)

    def holding(self, part: bytes) -> set[str]:
        """The keys of the objects that contain these bytes."""
        return {key for key, content in self.objects().items() if part in content}

    async def _hang_up(self) -> None:
        self._server.close()
        talks = asyncio.all_tasks() - {asyncio.current_task()}
        for talk in talks:
            talk.cancel()
        await asyncio.gather(*talks, return_exceptions=True)

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, asyncio.CancelledError, OSError):
            while True:
                await self._exchange(reader, writer)

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first, *lines = (await reader.readuntil(b'\r\n\r\n')).decode().strip().split('\r\n')
        headers = {name.lower(): value.strip() for name, value in (line.split(':', 1) for line in lines)}
        body = await reader.readexactly(int(headers.get('content-length', 0)))
        method, target, _ = first.split()
        path, _, parameters = target.partition('?')
        query = dict(urllib.parse.parse_qsl(parameters))
        request = Request('LIST', query.get('prefix', '')) if 'list-type' in query else Request(method, path.removeprefix(f'/{NAME}/'))
        self.requests.append(request)
        if delay_s := self.latency_s + (self.listing_s if request.kind == 'LIST' else 0):
            await asyncio.sleep(delay_s)
        trouble = self.trouble(request)
        with self._lock:
            status, content, header = trouble if isinstance(trouble, Response) else self._respond(request, query, headers, body)
        if request.kind == 'PUT' and status == 200:
            self.on_upload(request.key, body)
        head = [f'HTTP/1.1 {status} Mock', f'Content-Length: {len(content)}', 'ETag: "1"', 'Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT', header]
        content = b'' if request.kind == 'HEAD' else content[:len(content) // 2] if isinstance(trouble, Break) else content
        if request.kind == 'GET':
            self.downloaded_bytes += len(content)
        writer.write('\r\n'.join(filter(None, head)).encode() + b'\r\n\r\n' + content)
        await writer.drain()
        if trouble is Break.STALL:
            await reader.read()
        elif trouble is Break.CUT:
            writer.close()

    def _respond(self, request: Request, query: Mapping[str, str], headers: Mapping[str, str], body: bytes) -> Response:
        match request.kind:
            case 'LIST':
                return self._list(request.key, query)
            case 'PUT':
                return self._put(request.key, headers, body)
            case 'DELETE':
                self._delete(request.key)
                return Response(204)
            case 'POST':
                keys = re.findall('<Key>(.*?)</Key>', body.decode())
                for key in keys:
                    self._delete(key)
                return Response(200, f'<DeleteResult>{"".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)}</DeleteResult>'.encode())
        return self._get(request, headers.get('range'))

    def _list(self, prefix: str, query: Mapping[str, str]) -> Response:
        if 'delimiter' in query:
            folders = sorted({key.removeprefix(prefix).partition('/')[0] for key in self._keys if key.startswith(prefix)})
            rows = ''.join(f'<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>' for folder in folders)
            return Response(200, f'<ListBucketResult>{rows}</ListBucketResult>'.encode())
        size = min(PAGE_NAMES, int(query.get('max-keys', PAGE_NAMES)))
        after = query.get('continuation-token') or query.get('start-after', '')
        start = max(bisect.bisect_left(self._keys, prefix), bisect.bisect_right(self._keys, after))
        keys = [key for key in self._keys[start:start + size + 1] if key.startswith(prefix)]
        rows = ''.join(f'<Contents><Key>{key}</Key><Size>{len(self._objects[key])}</Size><LastModified>2026-01-01T00:00:00Z</LastModified>'
                       f'<StorageClass>{"GLACIER" if key in self.archived else "STANDARD"}</StorageClass></Contents>' for key in keys[:size])
        more = f'<IsTruncated>true</IsTruncated><NextContinuationToken>{keys[size - 1]}</NextContinuationToken>' if len(keys) > size else ''
        return Response(200, f'<ListBucketResult>{rows}{more}</ListBucketResult>'.encode())

    def _put(self, key: str, headers: Mapping[str, str], body: bytes) -> Response:
        checksum = headers.get('x-amz-checksum-sha256')
        if checksum is None and self.is_locked:
            return error(400, 'InvalidRequest')
        if checksum is not None and base64.b64decode(checksum) != hashlib.sha256(body).digest():
            return error(400, 'BadDigest')
        if key not in self._objects:
            bisect.insort(self._keys, key)
        elif self.has_conditional_writes and headers.get('if-none-match') == '*':
            return error(412, 'PreconditionFailed')
        self._objects[key] = body
        return Response(200)

    def _delete(self, key: str) -> None:
        if self._objects.pop(key, None) is not None:
            del self._keys[bisect.bisect_left(self._keys, key)]

    def _get(self, request: Request, wanted: str | None) -> Response:
        if (content := self._objects.get(request.key)) is None:
            return error(404, 'NoSuchKey')
        if request.key in self.archived:
            return error(403, 'InvalidObjectState') if request.kind == 'GET' else Response(200, content, 'x-amz-storage-class: GLACIER')
        if wanted is None:
            return Response(200, content)
        size = len(content)
        first, last = wanted.removeprefix('bytes=').split('-')
        start, end = (int(first), min(int(last or size) + 1, size)) if first else (max(0, size - int(last)), size)
        return Response(206, content[start:end], f'Content-Range: bytes {start}-{end - 1}/{size}') if start < end else error(416, 'InvalidRange')
