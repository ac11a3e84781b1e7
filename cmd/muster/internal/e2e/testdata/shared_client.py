"""Executes one JSON request per line with python-consul, and prints "ok", "404" or the error."""
import json
import sys

import consul

agent = consul.Consul(port=int(sys.argv[1])).agent
for line in sys.stdin:
    r = json.loads(line)
    try:
        if r["Op"] == "register":
            check = consul.Check.http(r["URL"], "1s") if r["URL"] else consul.Check.ttl(r["TTL"])
            found = agent.service.register("web", service_id=r["ID"], address=r["Address"], port=80, check=check)
        elif r["Op"] == "pass":
            found = agent.check.ttl_pass("service:" + r["ID"])
        else:
            found = agent.service.deregister(r["ID"])
        print("ok" if found else "404", flush=True)
    except Exception as e:
        print(repr(e), flush=True)
