"""The kazoo counterpart of Sasl.java. Arguments: USER PASSWORD SERVER..."""

import sys
import threading

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, ZookeeperError
from kazoo.protocol.states import KeeperState
from kazoo.security import CREATOR_ALL_ACL


def run(operation, path):
    if operation == "get":
        return zk.get(path)[0].decode()
    if operation == "acl":
        acl = zk.get_acls(path)[0][0]
        return f"{acl.id.scheme}:{acl.id.id}:{acl.perms}"
    if operation == "set":
        zk.set(path, b"data")
    else:
        zk.create(path, b"data", acl=CREATOR_ALL_ACL, ephemeral=operation == "ephemeral")
    return "OK"


def outcome(operation, path):
    while True:
        try:
            return run(operation, path)
        except ConnectionLoss:
            continue
        except ZookeeperError as error:
            return type(error).__name__.removesuffix("Error").upper()


user, password, *servers = sys.argv[1:]
zk = KazooClient(
    ",".join(servers),
    timeout=30,
    randomize_hosts=False,
    sasl_options={"mechanism": "DIGEST-MD5", "username": user, "password": password},
)
# kazoo reports a connection before it authenticates, and sends requests only afterwards.
connected, failed = threading.Event(), threading.Event()
zk.add_listener(lambda _: (failed if zk.client_state == KeeperState.AUTH_FAILED else connected).set())
zk.start_async()
connected.wait()
first = outcome("get", "/zookeeper/config")
print("AUTHFAILED" if failed.is_set() else first or "OK", flush=True)
for line in sys.stdin:
    print(outcome(*line.split()), flush=True)
zk.stop()
