# configs/compose-hosts.yaml with the manual's commands, and a client agent on a second host beside the guest.
# Docker restarts with live-restore, and then with a new socket. At a reboot, another program takes a published port.

manual() { manual_command 'Services from labels' "$1"; }
enter() {
	cd /srv/hosts
	manual compose-hosts.yaml
	COMPOSE_FILE+=:more.yaml
}
muster() { /srv/hosts/muster "$@"; }
# api is the function of lib.sh, with the management token.
api() { curl -fsS --max-time 30 -H "X-Consul-Token: $(</root/cluster/root.token)" "${@:3}" "http://$1:8500/v1/$2"; }
gauge() { has $'\n'"muster_$1 $2" api localhost 'agent/metrics?format=prometheus'; }
state_index() { field localhost health/checks/web '.[] | select(.Type == "container" and .Status == "passing").ModifyIndex'; }

# call SERVICE DIG_ARGUMENT... prints the response of each instance in DNS.
call() {
	local records port target
	records=$(dig "${@:2}" +short "$1.service.consul" SRV) || return
	while read -r _ _ port target && [ -n "$target" ]; do
		curl -fsS --max-time 5 "http://$(dig "${@:2}" +short "$target"):$port/" || return
	done <<<"$records"
}
from_first() { call "$1" @10.0.0.2; }
from_second() { call "$1" @127.0.0.1 -p 8600; }
second() { MUSTER_HTTP_TOKEN_FILE=$work/run/root.token "$work/artifacts/muster" "$@" 2>&1 || true; } # the exit code only reflects the findings

sample_starts() {
	mkdir -p /etc/docker /srv/hosts/configs
	echo '{"live-restore": true}' >/etc/docker/daemon.json
	load_images busybox new
	systemctl reload docker
	systemctl enable --quiet docker
	fetch containers.md -o /srv/hosts/containers.md
	fetch muster -o /srv/hosts/muster
	chmod +x /srv/hosts/muster
	enter
	manual 'setup init'
	fetch compose-hosts.yaml -o configs/compose-hosts.yaml
	cat >more.yaml <<END
services:
  muster:
    environment: {CONSUL_LOCAL_CONFIG: '$(slow_timers)'}
  web: # once this file exists, a HEALTHCHECK that starts again stays so
    healthcheck: {test: [CMD-SHELL, '[ ! -e /dev/shm/undecided ]'], interval: 10s, retries: 1000}
  db:
    extends: {file: compose-hosts.yaml, service: api}
    environment: {TEXT: db}
    labels: {muster.service: db, muster.port: 8080}
    ports: !reset []
END
	manual ' up '
	manual 'token read'
	manual 'token update'
	muster acl token update -accessor-id="$id" -append-service-identity=db >/dev/null
	is '{}' curl -fsS localhost:8500/v1/catalog/services
	await is api docker compose exec web wget -qO- http://api.service.consul:8082/
	has 10.0.0.1 docker compose exec web nslookup -type=a intranet.test
}

# The state check of web must not change, which would give it a new index.
engine_restarts() {
	enter
	local index=$(state_index)
	[ -n "$index" ]
	docker exec hosts-web-1 sh -c ': >/dev/shm/undecided'
	systemctl restart docker
	is starting docker inspect --format '{{.State.Health.Status}}' hosts-web-1
	docker stop hosts-db-1
	await is 0 field localhost health/service/db length # the agent follows the engine again
	is "$index" state_index

	systemctl restart docker.socket
	docker start hosts-db-1
	await has "restart Muster's container" field localhost operator/doctor '.Findings[].Fix'
	gauge docker_unreachable 1
	is '' from_first db
	docker compose restart muster
	await is db from_first db
	gauge docker_unreachable 0
	is "$index" state_index
}

port_is_taken_at_boot() {
	printf '%s\n' '[Unit]' Before=docker.service '[Service]' Type=forking 'ExecStart=/usr/bin/busybox httpd -p 8082 -h /srv/hosts' \
		'[Install]' WantedBy=docker.service >/etc/systemd/system/squatter.service
	systemctl enable --quiet --no-reload squatter
}

failed_start_is_reported() {
	await has 'Docker cannot start the container' api localhost health/checks/api
	await is web from_first web
	await is db from_first db
	await gauge services_unavailable 1
}

port_is_freed() {
	systemctl disable --quiet --no-reload --now squatter
	docker start hosts-api-1
	await gauge services_unavailable 0
}

sample_ends() {
	enter
	docker compose down --volumes
	rm -r /root/cluster /etc/docker/daemon.json /etc/systemd/system/squatter.service
	stop_docker
}

inside sample_starts
guest cat /root/cluster/root.token >"$work/run/root.token"
guest cat /root/cluster/client.secret | "$work/artifacts/muster" setup join -node=second -bind=10.0.0.1 -config-dir="$work/run/hosts-config"
background "$work/artifacts/muster" agent -config-dir="$work/run/hosts-config" -data-dir="$work/run/hosts" -hcl="$(slow_timers)"
await is web from_second web
await is api from_second api
await has 'other hosts cannot reach: docker-hosts-db-1' second doctor
is 1 grep -c 'Docker bridge' <(second doctor)
has 'other hosts cannot reach' second why db
await has 'Nothing needs attention' second status
inside engine_restarts
await is web from_second web

inside port_is_taken_at_boot
reboot_guest
inside failed_start_is_reported
await has 'address already in use' second why api
await is '' from_second api
await is web from_second web
inside port_is_freed
await is api from_second api
inside sample_ends
