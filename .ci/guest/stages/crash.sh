# The packaged agent notices a crash at once: of a systemd unit, and of a container with a published port.
# The checks' interval is longer than any wait, so a regular run cannot explain a change.

lookup() { dig @127.0.0.1 -p 8600 +short "$1.service.consul"; }
register() { muster services register -name="$1" -address=10.0.0.2 -port="$2" -check-http=/ -check-interval=1h; }

# crashes_and_returns SERVICE CRASH START takes two commands as strings.
crashes_and_returns() {
	await is 10.0.0.2 lookup "$1"
	$2
	await is "" lookup "$1"
	$3
	await is 10.0.0.2 lookup "$1"
}

start_agent() {
	purge_package
	install_package new
	systemctl start muster
	mkdir -p /srv/www
	echo hello >/srv/www/index.html
}

unit_leaves_dns() {
	systemd-run --quiet --unit=web busybox httpd -f -p 8081 -h /srv/www
	register unit 8081
	crashes_and_returns unit "systemctl kill --signal=KILL web" "systemctl restart web"
	systemctl stop web
}

# container_leaves_dns USERLAND_PROXY: without its proxy, Docker forwards by firewall rules, but still holds the port.
container_leaves_dns() {
	mkdir -p /etc/docker
	echo "{\"userland-proxy\": $1}" >/etc/docker/daemon.json
	systemctl restart docker
	load_images busybox
	docker run --detach --name web --publish 8082:80 --volume /srv/www:/www:ro busybox:1 httpd -f -h /www
	register container 8082
	crashes_and_returns container "docker kill web" "docker start web"
	muster services deregister -id=container
	docker rm --force web
}

clean_up() {
	rm /etc/docker/daemon.json
	stop_docker
	purge_package
}

inside start_agent
inside unit_leaves_dns
inside container_leaves_dns true
inside container_leaves_dns false
inside clean_up
