# configs/compose-apps.yaml with the manual's commands, and with Docker's own name server.

lookup() { dig @10.53.0.254 +short "$1" | sed '/\.$/d' | sort | xargs; }
address() { docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "apps-$1-1"; }
manual() { manual_command 'Applications in Compose' "$1"; }
enter() {
	cd /srv/apps
	manual export
}

sample_starts() {
	load_images busybox shell
	mkdir -p /srv/apps/configs
	fetch containers.md -o /srv/apps/containers.md
	enter
	fetch compose-apps.yaml | sed 's/"Interval": "10s"/"Interval": "1h"/' >"$COMPOSE_FILE"
	manual ' up '
	is 'CMD-SHELL healthy' docker inspect --format '{{index .Config.Healthcheck.Test 0}} {{.State.Health.Status}}' apps-muster-1
	await is '1 1h0m0s, 3 1h0m0s' field localhost 'health/service/web?passing' \
		'map("\(.Service.Weights.Passing) \(.Checks[] | select(.Type == "http").Interval)") | sort | join(", ")'
	has 75.0% manual traffic
	has web manual wget
}

# The agent listens on port 53 of all addresses, and forwards to 127.0.0.11.
recursor_works() {
	is "$(address web2)" lookup web2
	is 10.0.0.1 lookup intranet.test
	has NXDOMAIN dig @10.53.0.254 missing.test
	docker exec apps-web2-1 wget -qO /dev/null http://intranet.test/compose.yaml
}

# shows ADDRESS: web1 is available at this address or, if it is empty, unavailable. Docker's name server alone would
# remove "named" from DNS, so the status of its check must match too.
shows() {
	is "$(printf '%s\n' $1 "$web2" | sort | xargs)" lookup web.service.consul
	is "$1" lookup named.service.consul
	is "$(wc -w <<<"$1")" field localhost 'health/service/named?passing' length
}

# early ADDRESS COMMAND...: the command takes effect within 20 seconds of its end, although the checks run once an hour.
# The command itself can take a minute under emulation. The ADDRESS "assigned" is the one that Docker reports afterwards.
early() {
	local began=$SECONDS ended want=$1
	"${@:2}"
	ended=$SECONDS
	[ "$want" != assigned ] || want=$(address web1 | grep .)
	await shows "$want"
	step "${*:2}: took $((ended - began))s, in DNS $((SECONDS - ended))s later"
	((SECONDS - ended < 20)) || fail "${*:2} reached DNS too late"
}

changes_reach_dns() {
	enter
	local web1=$(address web1) web2=$(address web2) moved=10.53.0.100
	echo "services: {web1: {networks: {default: {ipv4_address: $moved}}}}" >moved.yaml
	# This instance is web1 by name, and never registers again. Docker's records have a TTL of ten minutes.
	api localhost agent/service/register -X PUT \
		-d '{"Name": "named", "Address": "web1", "Check": {"HTTP": "http://web1:8080/", "Interval": "1h", "Timeout": "2s"}}'
	await shows "$web1"
	early "" docker compose kill web1
	has "$web2" docker compose exec web2 nslookup web.service.consul
	early assigned docker compose start web1 # scaling may have freed a lower address
	early "" docker kill apps-web1-1
	early $moved docker compose -f "$COMPOSE_FILE" -f moved.yaml up --detach --no-deps web1
}

# Each replica has its own ID, and deregisters when it stops.
scaling() {
	enter
	local replicas
	for replicas in 3 1; do
		docker compose up --detach --no-deps --scale web1=$replicas web1
		await is $((replicas + 1)) field localhost 'health/service/web?passing' length
		await is $((replicas + 1)) field localhost health/service/web length
	done
}

# The check of a killed container must not pass when another service has its address.
address_is_reused() {
	enter
	fetch compose-apps.yaml -o "$COMPOSE_FILE" # with its own interval
	docker compose up --detach --no-deps web2
	local freed=$(address web2) id=$(docker exec apps-web2-1 hostname)
	await is passing field localhost agent/checks ".[\"service:$id\"].Status"
	docker kill apps-web2-1
	docker run --detach --name heir --network apps_default --ip "$freed" busybox:1 sh -c 'echo heir >index.html; httpd -f -p 8080'
	await is heir curl -fsS "http://$freed:8080/"
	await is "$(address web1)" lookup web.service.consul
	local end=$((SECONDS + 30)) # three intervals
	while ((SECONDS < end)); do is critical field localhost agent/checks ".[\"service:$id\"].Status"; done
	docker rm --force heir
}

clean_up() {
	enter
	manual down
}

inside sample_starts
inside recursor_works
inside scaling
inside changes_reach_dns
inside address_is_reused
inside clean_up
