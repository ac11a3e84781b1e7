"""The client of api/xds/example for gRPC's C core: reads counts, and prints which servers answered."""
import collections
import sys

import grpc

with grpc.insecure_channel(sys.argv[1]) as channel:
    address = channel.unary_unary("/test.Test/Address")
    for line in sys.stdin:
        served = collections.Counter(address(b"", timeout=30)[2:].decode() for _ in range(int(line)))
        print(*(f"{name}={count}" for name, count in sorted(served.items())), flush=True)
