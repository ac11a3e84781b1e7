#!/usr/bin/env python3
"""application.py KIND...: makes requests of these kinds to the local agent, 20 times a second and without retries.

It creates the file "running" once each kind has had a response, and exits two seconds after the file "stop" has
appeared. It prints each failure, and the longest wait to standard error. Requests hold a shared lock on the file
"requests", so that a test can kill the agent while none is in progress.

"application.py kill ADDRESS" does that, and prints how long the gossip port was closed.
"""
import fcntl
import http.client
import os
import socket
import subprocess
import sys
import threading
import time

host = socket.gethostname()


def lookup():
    socket.getaddrinfo(f"web-{host}.service.consul.", None, socket.AF_INET)


def request(method, path):
    connection = http.client.HTTPConnection("127.0.0.1", 8500, timeout=20)
    connection.request(method, "/v1/" + path)
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise RuntimeError(f"status {response.status}: {body[:200]}")


kinds = {
    "lookup": lookup,
    "report": lambda: request("PUT", "agent/check/pass/often"),
    "renew": lambda: request("PUT", "session/renew/" + open("session").read().strip()),
    "health": lambda: request("GET", "agent/health/service/name/proxy"),
}


def repeat(kind, started, waits):
    remaining = 40
    while remaining:
        with open("requests", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH)
            began = time.monotonic()
            try:
                kinds[kind]()
            except Exception as error:
                print(time.strftime("%T"), kind, repr(error), flush=True)
        if kind not in waits:
            started.release()
        waits[kind] = max(waits.get(kind, 0), round(time.monotonic() - began, 2))
        remaining -= os.path.exists("stop")
        time.sleep(0.05)


def kill():
    pid = subprocess.check_output(["systemctl", "show", "-P", "MainPID", "muster"])
    gossip = (sys.argv[2], 8301)
    with open("requests") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        os.kill(int(pid), 9)
        began = time.monotonic()
        while os.path.exists(f"/proc/{int(pid)}"):
            time.sleep(0.002)
    while time.monotonic() < began + 30 and socket.socket().connect_ex(gossip):
        time.sleep(0.005)
    print(f"{time.monotonic() - began:.2f} s")


if sys.argv[1] == "kill":
    kill()
else:
    started, waits = threading.Semaphore(0), {}
    threads = [threading.Thread(target=repeat, args=(kind, started, waits)) for kind in sys.argv[1:]]
    for thread in threads:
        thread.start()
    for _ in threads:
        started.acquire()
    open("running", "w").close()
    for thread in threads:
        thread.join()
    print(waits, file=sys.stderr, end="")
