# "muster setup resolver" works on the host and in containers. The service "web" is the server of the artifacts.

reach() { curl -fsS --max-time 20 -o /dev/null "http://$1/compose.yaml"; }
reach_both() { reach web.service.consul && reach intranet.test; }
reach_both_from() {
	docker run --rm --network "$1" busybox:1 sh -c \
		'wget -qO /dev/null http://web.service.consul/compose.yaml && wget -qO /dev/null http://intranet.test/compose.yaml'
}
is_unconfigured() {
	is "" find /etc/systemd /sys/class/net -name 'muster-resolver*' -o -name 'muster-docker*' -o -name muster0
	fails reach web.service.consul
	reach intranet.test
}

failure_changes_nothing() {
	purge_package
	install_package new
	echo 'service { name = "web" address = "10.0.0.1" port = 80 }' >/etc/muster.d/web.hcl
	has "start the agent" fails muster setup resolver
	systemctl enable --quiet --now muster
	has "resolvectl dns" muster setup resolver -dry-run
	has "system resolver does not" fails muster setup resolver -check
	# Programs on this host bypass systemd-resolved.
	ln -sf ../run/systemd/resolve/resolv.conf /etc/resolv.conf
	has Reverting fails muster setup resolver
	ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
	is_unconfigured
}

host_resolves() {
	muster setup resolver
	reach_both
	is "The system resolver forwards .consul names to the agent." muster setup resolver
	mkdir -p /etc/systemd/resolved.conf.d
	printf '[Resolve]\nDNS=10.0.0.1\nDomains=~.\n' >/etc/systemd/resolved.conf.d/global.conf
	systemctl restart systemd-resolved systemd-networkd
	await reach intranet.test
	reach_both
}

other_names_resolve_without_agent() {
	systemctl stop muster
	resolvectl flush-caches
	fails reach web.service.consul
	reach intranet.test
	systemctl start muster
	reach_both
}

containers_resolve() {
	mkdir -p /etc/docker
	echo '{"log-level": "warn"}' >/etc/docker/daemon.json
	load_images busybox
	docker run --detach --rm --name application busybox:1
	has -restart-docker fails muster setup resolver -docker
	muster setup resolver -docker -restart-docker
	docker network create custom
	reach_both_from bridge
	reach_both_from custom
	docker network rm custom
	echo 'enable_local_script_checks = true
		service { name = "other" check { id = "docker" docker_container_id = "application" args = ["sleep", "0"] interval = "5s" } }' >/etc/muster.d/docker.hcl
}

reboot_keeps_settings() {
	await reach_both
	systemctl start docker
	reach_both_from bridge
}

docker_check_names_its_fix() {
	await has "usermod -aG docker muster" api localhost agent/checks
	docker run --detach --name application busybox:1
	usermod -aG docker muster
	systemctl restart muster
	await is passing field localhost agent/checks .docker.Status
	docker rm --force application
	gpasswd --delete muster docker
}

undo_restores_host() {
	muster setup resolver -undo
	is_unconfigured
	is '{"log-level":"warn"}' jq -c . /etc/docker/daemon.json
	docker run --rm busybox:1 wget -qO /dev/null http://intranet.test/compose.yaml
	rm /etc/systemd/resolved.conf.d/global.conf
	purge_package
}

inside failure_changes_nothing
inside host_resolves
inside other_names_resolve_without_agent
inside containers_resolve
reboot_guest
inside reboot_keeps_settings
inside docker_check_names_its_fix
inside undo_restores_host
