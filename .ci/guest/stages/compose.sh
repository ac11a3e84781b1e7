# configs/compose.yaml keeps its data through "down" and "up", and returns after a reboot.

compose() { docker compose --progress quiet --project-directory /srv/compose "$@"; }
up() { compose up --detach --pull never --no-build; }

cluster_works() {
	await is hello api localhost 'kv/greeting?raw'
	await is 3 field localhost 'health/service/consul?passing' length
	await is 1 field localhost 'health/service/demo?passing' length
	await is hello request_demo
}
request_demo() { curl -fsS --max-time 20 "http://$(dig @127.0.0.1 -p 8600 +short demo.service.consul):8080/"; }

first_up() {
	load_images busybox new
	systemctl enable --quiet docker
	mkdir -p /srv/compose
	cd /srv/compose
	fetch compose.yaml -O
	fetch service-demo.hcl -O
	jq -n --arg timers "$(slow_timers)" '{healthcheck: {disable: true}, environment: {CONSUL_LOCAL_CONFIG: $timers}} |
		{services: {server1: ., server2: ., server3: ., client: .}}' >compose.override.yaml
	up
	await is true api localhost kv/greeting -X PUT -d hello
}

# At boot, Docker ignores depends_on, so the demo can start before the network that it shares.
agents_return() {
	await is 4 field localhost agent/members 'map(select(.Status == 1)) | length'
	docker ps --all --format '{{.Names}}: {{.Status}}'
	docker start compose-demo-1
}

inside first_up
inside cluster_works
inside compose down
inside up
inside cluster_works
reboot_guest
inside agents_return
inside cluster_works
inside compose down --volumes --timeout 0
inside stop_docker
