# For each host of a cluster: an agent on the host's network, and applications with published ports.
# See docs/integrations/containers.md#several-hosts for the commands. Each host joins with a secret of "muster setup init".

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

  # Turns the secret into the agent's configuration, and exits. The agent itself cannot read the secret.
  join:
    image: muster
    build: ..
    # The node gets the host's name.
    network_mode: host
    command: setup join -bind=${HOST_IP} -expect=${SERVERS:-3} -config-dir=/config /run/secrets/join
    user: "0"
    secrets: [join]
    volumes: ["config:/config"]
    healthcheck: {disable: true}

  muster:
    image: muster
    depends_on:
      join: {condition: service_completed_successfully}
    network_mode: host
    # Plain HTTP listens only on 127.0.0.1. A server also serves HTTPS on port 8501.
    command: >-
      agent -config-dir=/config -docker-services -dns-port=53 -hcl='addresses { dns = "${HOST_IP}" https = "${HOST_IP}" }'
      -recursor=${NAME_SERVER:?set it to the address of a name server for external names}
    # Port 53 on the host's network requires root. Docker's socket is root access to the host in any case.
    user: "0"
    volumes: ["muster:/data", "config:/config:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    healthcheck:
      test: [CMD, muster, health, -leader]
      start_period: 1m
    restart: unless-stopped

secrets:
  join:
    file: ${SECRET:?set it to the absolute path of server.secret or client.secret}

volumes:
  muster:
  config:
