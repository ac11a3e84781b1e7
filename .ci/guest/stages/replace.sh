# The Compose services with which the manual replaces etcd and ZooKeeper serve real clients, and keep their data when the containers are created again.

compose() { docker compose --progress quiet --project-directory "/srv/$1" "${@:2}"; }

# start_service NAME PORT starts the manual's service, and publishes its port for the clients beside the guest.
start_service() {
	mkdir -p "/srv/$1"
	fetch "coming-from-$1.md" | sed -n '/^### Replacing the image/,/^## /p' | sed -n '/^```yaml$/,/^```$/{/^```/!p}' >"/srv/$1/compose.yaml"
	echo "services: {$1: {ports: ['$2:$2'], healthcheck: {timeout: 60s, start_period: 5m}}}" >"/srv/$1/compose.override.yaml"
	compose "$1" up --wait --pull never --force-recreate
}

# The URL in the member list works in another container of the project.
member_url_works() {
	has '"health":"true"' docker run --rm --network etcd_default busybox:1 wget -qO- "$1/health"
}

etcd() { etcdctl --endpoints=10.0.0.2:2379 --dial-timeout=60s --command-timeout=60s "$@"; }
zookeeper() {
	/usr/bin/python3 -c "
from kazoo.client import KazooClient
client = KazooClient('10.0.0.2:2181', timeout=60); client.start(120); print($1); client.stop()"
}

inside load_images busybox new
inside start_service etcd 2379
is OK etcd put /app/color blue
inside member_url_works "$(etcd member list --write-out=json | jq -r '.members[0].clientURLs[0]')"
inside start_service etcd 2379
is blue etcd get /app/color --print-value-only
inside compose etcd down --volumes --timeout 0

inside start_service zookeeper 2181
is /color zookeeper 'client.create("/color", b"blue")'
inside start_service zookeeper 2181
is blue zookeeper 'client.get("/color")[0].decode()'
inside compose zookeeper down --volumes --timeout 0
inside stop_docker
