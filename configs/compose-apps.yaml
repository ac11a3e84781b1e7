# One Muster container, and two application containers that register themselves.
# See docs/integrations/containers.md#applications-in-compose for the commands.

name: apps

# A stand-in for your application, which would register through a Consul client library.
x-web: &web
  image: busybox:1
  init: true
  # Docker still resolves the names of containers, and sends other queries to Muster.
  dns: [10.53.0.254]
  depends_on:
    muster: {condition: service_healthy}
  command:
    - sh
    - -ec
    - |
      # The host name is the container's ID. The check uses it, because Docker gives a free address to the next container.
      id=$$(hostname) address=$$(hostname -i)
      mkdir -p /www
      echo "web $$id" >/www/index.html
      httpd -f -p 8080 -h /www &

      body=$$(cat <<END
      {
        "Name": "web", "ID": "$$id", "Address": "$$address", "Port": 8080,
        "Weights": {"Passing": $$WEIGHT, "Warning": 1},
        "Check": {"HTTP": "http://$$id:8080/", "Interval": "10s", "Timeout": "2s", "DeregisterCriticalServiceAfter": "10m"}
      }
      END
      )
      # BusyBox's wget cannot send a PUT request.
      put() { printf 'PUT %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' "$$1" "$${#2}" "$$2"; sleep 1; }
      until put /v1/agent/service/register "$$body" | nc muster 8500 | grep '200 OK'; do sleep 1; done
      trap 'put /v1/agent/service/deregister/$$id "" | nc -w 2 muster 8500; exit' TERM
      wait

services:
  muster:
    image: muster:shell
    build: {context: .., target: shell}
    hostname: muster
    # 127.0.0.11 is Docker's name server. It resolves container names and external names for Muster.
    command: agent -server -bootstrap-expect=1 -client=0.0.0.0 -ui -dns-port=53 -recursor=127.0.0.11
    healthcheck:
      test: curl -fsS http://localhost:8500/v1/agent/ready
      interval: 10s
      start_period: 1m
    networks:
      default: {ipv4_address: 10.53.0.254}
    ports: ["127.0.0.1:8500:8500"]
    volumes: ["muster:/data"]
    restart: unless-stopped

  web1:
    <<: *web
    environment: {WEIGHT: 3}

  web2:
    <<: *web
    environment: {WEIGHT: 1}

networks:
  default:
    # "dns" requires a fixed address, and that requires a subnet. Any unused private one works.
    ipam:
      config: [{subnet: 10.53.0.0/24}]

volumes:
  muster:
