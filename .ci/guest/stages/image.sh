# The images accept the definitions that are common for Consul's image, and those of the previous release.

remove() { docker rm --force --volumes agent &>/dev/null; }
# launch ARGUMENT... replaces the container. The periodic health check would take most of the CPU.
launch() {
	remove
	docker run --detach --name agent --hostname agent --no-healthcheck --publish 8500:8500 "$@" >/dev/null
}
await_leader() { await has :8300 api 10.0.0.2 status/leader; }
write() { await is true api 10.0.0.2 kv/key -X PUT -d "$1"; }
holds() { await is "$1" api 10.0.0.2 'kv/key?raw'; }

server_uses_consul_volume() {
	launch --volume consul:/consul/data muster agent -server -bootstrap-expect=1 -client=0.0.0.0
	write first
	launch --volume consul:/consul/data muster consul agent -server -bootstrap-expect=1 -client=0.0.0.0 -data-dir=/consul/data
	holds first
}

acl_settings_apply() {
	mkdir -p /srv/config
	echo 'acl { enabled = true default_policy = "deny" }' >/srv/config/acl.hcl
	launch --volume /srv/config:/consul/config:ro muster agent -dev -client=0.0.0.0
	await_leader
	has 403 fails api 10.0.0.2 kv/key -X PUT
}

health_check_finds_consul() {
	launch muster agent -dev
	await has alive docker exec agent consul members
	docker exec agent consul info >/dev/null
	docker exec agent muster health
}

derived_image_runs_scripts() {
	mkdir -p /srv/derived
	printf '%s\n' '#!/bin/sh' 'exit 0' | install /dev/stdin /srv/derived/check-disk
	fetch containers.md | sed -n '/^FROM /,/^COPY /p' >/srv/derived/Dockerfile
	docker build --quiet --tag derived /srv/derived
	launch --env 'CONSUL_LOCAL_CONFIG=check { id = "script" name = "script" interval = "5s" args = ["check-disk"] }' \
		derived agent -dev -client=0.0.0.0 -enable-local-script-checks
	await is passing field 10.0.0.2 agent/checks .script.Status
}

shell_image_passes_health_check() {
	remove
	docker run --detach --name agent --health-cmd 'curl -fsS http://localhost:8500/v1/status/leader && consul members' muster:shell
	await is 'CMD-SHELL healthy' docker inspect --format '{{index .Config.Healthcheck.Test 0}} {{.State.Health.Status}}' agent
	# The init process forwards the signal.
	docker stop --time 120 agent
	has 'Agent stopped' docker logs agent
}

# This is the manual's replacement for "command: sh -c".
shell_image_runs_start_script() {
	launch --entrypoint tini muster:shell -s -- sh -c 'exec consul agent -dev -client=0.0.0.0'
	await_leader
	docker stop --time 120 agent
	has 'Agent stopped' docker logs agent
}

# orphan prints the ID of a process in the container that has lost its parent, and has then been killed.
orphan() { docker exec agent sh -ec 'pid=$(sleep 600 >/dev/null 2>&1 & echo $!); kill -KILL $pid; echo $pid'; }

shell_image_reaps_zombies() {
	launch --entrypoint /muster muster:shell agent -dev
	await has zombie docker exec agent cat "/proc/$(orphan)/status"
	launch muster:shell agent -dev
	local pid
	pid=$(orphan)
	await docker exec agent sh -c "[ ! -e /proc/$pid ]"
}

default_command_finds_earlier_data() {
	launch --volume earlier:/data --volume unused:/consul/data muster:previous
	write second
	docker network create front
	docker network create back
	launch --volume earlier:/data --volume unused:/consul/data --network front --network back muster
	holds second
	curl -fsS -o /dev/null http://10.0.0.2:8500/ui/
	remove
	docker network rm front back
	docker volume rm consul earlier unused
}

inside load_images old new shell
inside server_uses_consul_volume
inside acl_settings_apply
inside health_check_finds_consul
inside shell_image_passes_health_check
inside shell_image_runs_start_script
inside shell_image_reaps_zombies
inside derived_image_runs_scripts
inside default_command_finds_earlier_data
