# One Muster container, which registers the other containers from their labels.
# See docs/integrations/containers.md#services-from-labels for the commands.

name: labels

# A stand-in for your application, which needs no code for Muster.
x-app: &app
  image: busybox:1
  init: true
  command: [sh, -ec, 'mkdir -p /www; echo "$$TEXT" >/www/index.html; exec httpd -f -p 8080 -h /www']
  expose: [8080]
  # Docker still resolves the names of containers, and sends other queries to Muster.
  dns: [10.54.0.254]
  restart: unless-stopped

services:
  web:
    <<: *app
    environment: {TEXT: web stable}
    labels: {muster.service: web, muster.weight: 9}

  canary:
    <<: *app
    environment: {TEXT: web canary}
    labels: {muster.service: web, muster.weight: 1, muster.tags: canary}

  muster:
    image: muster
    build: ..
    hostname: muster
    # 127.0.0.11 is Docker's name server. It resolves external names for Muster.
    command: agent -server -bootstrap-expect=1 -client=0.0.0.0 -ui -dns-port=53 -recursor=127.0.0.11 -docker-services
    # Docker's socket is root access to the host, even if it is mounted read-only.
    volumes: ["muster:/data", "/var/run/docker.sock:/var/run/docker.sock"]
    group_add: ["${DOCKER_GID:?set it to the output of stat -c %g /var/run/docker.sock}"]
    healthcheck:
      test: [CMD, muster, health, -leader]
      start_period: 1m
    networks:
      default: {ipv4_address: 10.54.0.254}
    ports: ["127.0.0.1:8500:8500"]
    restart: unless-stopped

networks:
  default:
    # "dns" requires a fixed address, and that requires a subnet. Any unused private one works.
    ipam:
      config: [{subnet: 10.54.0.0/24}]

volumes:
  muster:
