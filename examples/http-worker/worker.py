"""A worker in Python that takes runs by HTTP. It needs only the standard library.

    python3 examples/http-worker/worker.py            # runs "greet" of the app "hello" until Ctrl+C

TASKD_HTTP is the string that "taskctl tokens add NAME --work hello --http" prints: https://TOKEN@HOST:7401#ca=…
It can also be only an address, with the token in TASKD_TOKEN if the server demands one.
"""

import base64
import json
import os
import signal
import ssl
import threading
import time
import traceback
import urllib.error
import urllib.parse
import urllib.request

GIVEN = urllib.parse.urlsplit(os.environ.get("TASKD_HTTP", "http://127.0.0.1:7401"))
SERVER = f"{GIVEN.scheme}://{GIVEN.netloc.rpartition('@')[2]}{GIVEN.path.rstrip('/')}/api/v1"
TOKEN = GIVEN.username or os.environ.get("TASKD_TOKEN")
TLS = ssl.create_default_context()
if GIVEN.fragment:  # the certificate of the cluster's authority
    TLS.load_verify_locations(cadata=base64.b64decode(GIVEN.fragment.removeprefix("ca=")))


def greet(arguments):
    return f"hello {arguments['name']}"


PROCESSORS = {"greet": greet}


def call(method, path, body=None):
    headers = {"Content-Type": "application/json"}
    if TOKEN:
        headers["Authorization"] = f"Bearer {TOKEN}"
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(SERVER + path, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=60, context=TLS) as answer:
        return json.loads(answer.read() or "null")


def process(worker, run):
    """Runs a processor and reports its end. Meanwhile, another thread tells the server that the worker is alive."""
    ended = threading.Event()

    def keep():
        while not ended.wait(10):
            try:
                call("POST", f"{worker}/heartbeat")
            except OSError as error:
                print("no heartbeat:", error, flush=True)

    threading.Thread(target=keep, daemon=True).start()
    token = run["leaseToken"]
    try:
        call("POST", f"{worker}/reports", {"leaseToken": token, "result": PROCESSORS[run["processor"]](run["arguments"])})
    except urllib.error.HTTPError as error:
        report_error(worker, token, f"{error}: {error.read().decode()}")
    except Exception:
        report_error(worker, token, traceback.format_exc())
    finally:
        ended.set()


def report_error(worker, token, text):
    try:
        call("POST", f"{worker}/reports", {"leaseToken": token, "error": text})
    except urllib.error.HTTPError as error:
        print("the report was refused:", error.read().decode(), flush=True)


def work(app):
    profile = {"processors": list(PROCESSORS), "name": os.uname().nodename}
    worker = "/workers/" + urllib.parse.quote(call("POST", f"/apps/{app}/workers", profile)["id"])
    print("waiting for runs of", app, flush=True)
    try:
        while True:
            for run in call("POST", f"{worker}/take")["runs"]:
                process(worker, run)
    except KeyboardInterrupt:
        call("DELETE", worker)
        raise


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    while True:
        try:
            work("hello")
        except KeyboardInterrupt:
            break
        except OSError as error:  # The server was restarted, or can't be reached.
            print("again in a second:", error, flush=True)
            time.sleep(1)
