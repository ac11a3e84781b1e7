# Three servers, a client agent and a demo service:
#
#     docker compose -f configs/compose.yaml up --build --detach
#     curl "http://127.0.0.1:8500/v1/health/service/demo?passing"
#     dig @127.0.0.1 -p 8600 demo.service.consul
#
# The cluster tolerates the loss of one server: try "kill server2" and "start
# server2" with docker compose. Container addresses may change between restarts.

services:
  server1:
    image: "muster"
    build: ".."
    hostname: "server1"
    command: ["agent", "-server", "-bootstrap-expect=3", "-data-dir=/data", "-client=0.0.0.0", "-retry-join=server1", "-retry-join=server2", "-retry-join=server3", "-retry-interval=2s"]
    volumes: ["server1:/data"]
    restart: "unless-stopped"

  server2:
    image: "muster"
    hostname: "server2"
    command: ["agent", "-server", "-bootstrap-expect=3", "-data-dir=/data", "-client=0.0.0.0", "-retry-join=server1", "-retry-join=server2", "-retry-join=server3", "-retry-interval=2s"]
    volumes: ["server2:/data"]
    restart: "unless-stopped"
    depends_on: ["server1"]

  server3:
    image: "muster"
    hostname: "server3"
    command: ["agent", "-server", "-bootstrap-expect=3", "-data-dir=/data", "-client=0.0.0.0", "-retry-join=server1", "-retry-join=server2", "-retry-join=server3", "-retry-interval=2s"]
    volumes: ["server3:/data"]
    restart: "unless-stopped"
    depends_on: ["server1"]

  # The only agent with ports published on the host.
  client:
    image: "muster"
    hostname: "client"
    command: ["agent", "-config-dir=/config", "-data-dir=/data", "-client=0.0.0.0", "-retry-join=server1", "-retry-join=server2", "-retry-join=server3", "-retry-interval=2s"]
    volumes: ["client:/data", "./service-demo.hcl:/config/service-demo.hcl:ro"]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8600:8600", "127.0.0.1:8600:8600/udp"]
    restart: "unless-stopped"
    depends_on: ["server1"]

  # Listens on port 8080 of the client agent's address. At boot, Docker can start it
  # before that agent, and it then needs "docker compose start demo".
  demo:
    image: "busybox:1"
    network_mode: "service:client"
    command: ["sh", "-c", "mkdir -p /www && echo hello > /www/index.html && exec httpd -f -p 8080 -h /www"]
    restart: "unless-stopped"
    depends_on: ["client"]

volumes:
  server1:
  server2:
  server3:
  client:
