# For each host of a cluster: an agent on the host's network, and applications with published ports.
# See docs/integrations/containers.md#several-hosts for the commands. It has no ACLs or encryption, so use a private network.

name: hosts

# A stand-in for your application.
x-app: &app
  image: busybox:1
  init: true
  command: [sh, -ec, 'mkdir -p /www; echo "$$TEXT" >/www/index.html; exec httpd -f -p 8080 -h /www']
  # Docker still resolves the names of containers, and sends other queries to Muster.
  dns: ["${HOST_IP:?set it to the private address of this host}"]
  restart: unless-stopped

services:
  # Publish every labelled container's port. Otherwise, its own address is registered, which on another host
  # can belong to another application. Use the same port on each host, unless your clients read SRV records.
  web:
    <<: *app
    environment: {TEXT: web}
    labels: {muster.service: web}
    ports: ["8081:8080"]

  api:
    <<: *app
    environment: {TEXT: api}
    labels: {muster.service: api}
    ports: ["8082:8080"]

  muster:
    image: muster
    build: ..
    network_mode: host
    # The HTTP API listens only on 127.0.0.1. For three servers, give each of them
    # the role "-server -bootstrap-expect=3", and every agent a -retry-join for each server.
    command: >-
      agent -docker-services -bind=${HOST_IP} -dns-port=53 -hcl='addresses { dns = "${HOST_IP}" }'
      -recursor=${NAME_SERVER:?set it to the address of a name server for external names}
      ${ROLE:?set it to -server -bootstrap-expect=1 or to -retry-join=SERVER}
    # Port 53 on the host's network requires root. Docker's socket is root access to the host in any case.
    user: "0"
    volumes: ["muster:/data", "/var/run/docker.sock:/var/run/docker.sock"]
    healthcheck:
      test: [CMD, muster, health, -leader]
      start_period: 1m
    restart: unless-stopped

volumes:
  muster:
