# configs/compose-apps.yaml with the manual's commands, and with Docker's own name server.

lookup() { dig @10.53.0.254 +short "$1" | sed '/\.$/d' | sort | xargs; }
address() { docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "apps-$1-1"; }
# manual WORDS runs the manual's command that contains these words. The images are already built.
manual() {
	local command
	command=$(sed -n '/^## Applications in Compose/,/^## /s/^\$ //p' containers.md | grep -F "$1")
	eval "${command/ --build/}"
}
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
	await is 'web1 3 1h0m0s, web2 1 1h0m0s' field localhost 'health/service/web?passing' \
		'map("\(.Service.ID) \(.Service.Weights.Passing) \(.Checks[] | select(.Type == "http").Interval)") | sort | join(", ")'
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
# The command itself can take a minute under emulation.
early() {
	local began=$SECONDS ended
	"${@:2}"
	ended=$SECONDS
	await shows "$1"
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
	early "" manual kill
	has "$web2" manual nslookup
	early "$web1" manual start
	early "" docker kill apps-web1-1
	early $moved docker compose -f "$COMPOSE_FILE" -f moved.yaml up --detach --no-deps web1
}

clean_up() {
	enter
	manual down
}

inside sample_starts
inside recursor_works
inside changes_reach_dns
inside clean_up
