# configs/compose-labels.yaml with the manual's commands, while a client calls every address that DNS returns.
# Then an agent on the guest itself reads Docker through a read-only proxy, and a second host calls a published port.

# lookup avoids xargs, which writes an error to the client's log if the client is killed during a lookup.
lookup() { dig @10.54.0.254 +short +tries=1 +time=2 "$1.service.consul" | sed '/^[0-9.]*$/!d' | sort | paste -sd ' '; }
addresses() { docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "${@/#/labels-}" | sort | xargs; }
manual() { manual_command 'Services from labels' "$1"; }
enter() {
	cd /srv/labels
	manual DOCKER_GID
	[ ! -e more.yaml ] || COMPOSE_FILE+=:more.yaml
}

# shows SERVICE FAILED CONTAINER...: DNS returns these containers, and the service has that many other instances.
shows() {
	await is "$(addresses "${@:3}")" lookup "$1"
	await is $(($2 + $# - 2)) field localhost "health/service/$1" length
}
# pages COUNT: the critical alert counts that many services.
pages() { await has "muster_services_unavailable $1" api localhost 'agent/metrics?format=prometheus'; }

sample_starts() {
	load_images busybox new
	iptables -I DOCKER-USER -s 10.0.0.1 -j ACCEPT # for the client
	mkdir -p /srv/labels/configs
	fetch containers.md -o /srv/labels/containers.md
	enter
	fetch compose-labels.yaml -o "$COMPOSE_FILE"
	manual ' up '
	shows web 0 web-1 canary-1
	has 10.0% manual traffic
	has web manual wget
	await has 'Nothing needs attention' manual status
	cat >more.yaml <<'END'
services:
  api:
    extends: {file: compose-labels.yaml, service: web}
    environment: {TEXT: api}
    labels: {muster.service: api, muster.check-http: /}
END
}

scaling_and_a_stop() {
	enter
	docker compose up --detach --scale web=3 web
	shows web 0 web-{1,2,3} canary-1
	docker compose up --detach --scale web=1 web
	shows web 0 web-1 canary-1
	docker compose stop web canary
	await is 0 field localhost health/service/web length
	docker compose up --detach api
	is 10.54.0.2 addresses api-1 # one of the two had it
	shows api 0 api-1
	is false field localhost health/overview '.Removed[] | select(.Service == "web").Lost'
	docker compose start web canary
	shows web 0 web-1 canary-1
}

recreations() {
	enter
	for _ in 1 2 3; do
		docker compose up --detach --force-recreate web canary api
		shows web 0 web-1 canary-1
		shows api 0 api-1
	done
	await has 'Nothing needs attention' manual status
}

kill_and_pause() {
	enter
	local freed=$(addresses api-1)
	docker compose kill api
	docker run --detach --name heir --network labels_default --ip "$freed" busybox:1 sh -c 'echo heir >index.html; httpd -f -p 8080'
	await is heir curl -fsS "http://$freed:8080/"
	pages 1
	is '' lookup api
	is container field localhost health/checks/api '.[].Type'
	has 'exited with code 137' api localhost health/checks/api
	docker compose start api
	shows api 0 api-1
	pages 0
	docker rm --force heir
	docker compose pause canary
	shows web 1 web-1
	docker compose unpause canary
	shows web 0 web-1 canary-1
}

healthcheck_and_misspelling() {
	enter
	docker run --detach --name labels-slow --network labels_default --label muster.service=slow --expose 8080 \
		--health-cmd 'cat /ready' --health-interval 5s --health-retries 1000 busybox:1 httpd -f -p 8080
	await is starting field localhost health/overview '.Causes[].Kind'
	docker exec labels-slow sh -c ': >/ready'
	shows slow 0 slow
	docker run --detach --name typo --network labels_default --label muster.servce=web busybox:1
	await has 'container typo is not registered' manual status
	docker rm --force labels-slow typo
}

engine_restarts() {
	enter
	systemctl restart docker
	shows web 0 web-1 canary-1
	shows api 0 api-1
	await has 'Nothing needs attention' manual status
}

sample_ends() {
	enter
	manual down
	iptables -D DOCKER-USER -s 10.0.0.1 -j ACCEPT
}

# client prints the service that it has looked up, and the one that has responded.
client() {
	while sleep 0.5; do
		for service in web api; do
			for address in $(lookup $service || true); do
				echo "$service $(curl -fs --max-time 1 "http://$address:8080/" || echo none)"
			done
		done
	done
}

# read_only_proxy serves only the endpoints that the manual lists.
read_only_proxy() {
	guest -O forward -L 127.0.0.1:2374:/var/run/docker.sock
	cat >"$work/run/haproxy.cfg" <<'END'
listen docker
	mode http
	bind 10.0.0.1:2375
	timeout connect 10s
	timeout client 1m
	timeout server 1m
	http-request deny unless { method GET } { path_reg ^(/v[0-9.]+)?/(_ping|events|containers/json|containers/[0-9a-f]+/json)$ }
	server engine 127.0.0.1:2374
END
	background haproxy -db -f "$work/run/haproxy.cfg"
	await is 403 curl -s -o /dev/null -w '%{http_code}' http://10.0.0.1:2375/info
}

host_agent_starts() {
	fetch muster | install /dev/stdin /srv/labels/muster
	systemd-run --quiet --collect --unit labels --setenv DOCKER_HOST=tcp://10.0.0.1:2375 /srv/labels/muster agent \
		-bind=10.0.0.2 -retry-join=10.0.0.1 -data-dir=/srv/labels/data -hcl="$(slow_timers)" -docker-services
	await api localhost agent/self
	docker network create shop
	docker run --detach --name shop --init --restart unless-stopped --network shop --publish 18080:8080 --label muster.service=shop \
		busybox:1 sh -c 'echo shop >index.html; exec httpd -f -p 8080'
}

call_shop() {
	local port target
	read -r _ _ port target < <(dig @127.0.0.1 -p 8600 +short shop.service.consul SRV)
	curl -fsS --max-time 5 "http://$(dig @127.0.0.1 -p 8600 +short "$target"):$port/"
}

clean_up() {
	systemctl stop labels
	docker rm shop
	docker network rm shop
}

inside sample_starts
ip route add 10.54.0.0/24 via 10.0.0.2
background client
client=$!
inside scaling_and_a_stop
inside recreations
inside kill_and_pause
inside healthcheck_and_misspelling
inside engine_restarts
kill $client
ip route delete 10.54.0.0/24
inside sample_ends
sort "$work/run/client.log" | uniq -c
is 'api api,web web canary,web web stable' paste -sd, <(grep -v ' none$' "$work/run/client.log" | sort -u)

read_only_proxy
background "$work/artifacts/muster" agent -server -bootstrap -node=second -bind=10.0.0.1 -data-dir="$work/run/second" -hcl="$(slow_timers)"
inside host_agent_starts
await is shop call_shop
inside systemctl stop docker.socket docker
await has "cannot read Docker's containers" field localhost operator/doctor '.Findings[].Summary'
inside systemctl start docker
await is shop call_shop
inside docker stop shop
await is 0 field localhost health/service/shop length
inside clean_up
