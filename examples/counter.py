"""Updates a counter over the HTTP API, with only the standard library. See docs/http.md."""

import os
import sys
import time
import uuid
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

NODES = os.environ.get("NODES", "http://127.0.0.1:7091").split(",")
TOKEN = os.environ.get("BALSA_TOKEN", "").strip("\ufeff\r\n")  # as read from a file


def call(method, path, body=None, headers={}):
    """Returns the status, ETag and body. However often it is sent, a write is executed once."""
    headers = {"Idempotency-Key": str(uuid.uuid4()), **headers}
    if TOKEN:
        headers["Authorization"] = f"Bearer {TOKEN}"
    for _ in range(60):
        request = Request(f"{NODES[0]}/v1{path}", body, headers, method=method)
        try:
            with urlopen(request, timeout=30) as response:
                return response.status, response.headers["ETag"], response.read().decode()
        except HTTPError as error:
            if error.code in (404, 412):
                return error.code, None, ""
            if error.code not in (429, 502, 503, 504):
                raise
        except (OSError, HTTPException) as error:
            print(NODES[0], error, file=sys.stderr)
        NODES.append(NODES.pop(0))  # try the next node
        time.sleep(1)
    raise TimeoutError("the outcome is unknown")


def update(key, change):
    """Replaces a value with change(value), without losing a concurrent update."""
    path = f"/kv/?key={quote(key)}"
    while True:
        _, etag, value = call("GET", path)
        condition = {"If-Match": etag} if etag else {"If-None-Match": "*"}
        if call("PUT", path, change(value).encode(), condition)[0] != 412:
            return


for _ in range(3):
    update("counters/python", lambda value: str(int(value or 0) + 1))
assert call("GET", "/kv/counters/python")[2] == "3"
