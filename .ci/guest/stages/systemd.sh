# The unit keeps a client agent up, keeps its instances through a restart, and reports failed starts and reloads.
# The server runs beside the guest.

property() { systemctl show muster -P "$1"; }
check() { field localhost agent/checks ".[\"$1\"] | .Status + \" \" + .Output"; }
errors() { journalctl --quiet -u muster -p err -o cat; }
restarted() { [ "$(property NRestarts)" -ge "$1" ]; }

upgrade_keeps_reload_working() {
	purge_package
	install_package old
	echo 'data_dir = "/var/lib/muster" bind_addr = "10.0.0.2" retry_join = ["10.0.0.1"]' >/etc/muster.d/muster.hcl
	systemctl start muster
	local pid=$(property MainPID)
	install_package new
	echo 'service { name = "web" }' >/etc/muster.d/web.hcl
	systemctl reload muster
	await api localhost agent/service/web
	is "$pid" property MainPID
	systemctl restart muster
}

add_checked_instance() {
	echo 'service { name = "files" check { id = "files" tcp = "10.0.0.1:80" interval = "5s" timeout = "30s" } }' >/etc/muster.d/files.hcl
	systemctl reload muster
}

# These run beside the guest, and ask the server.
member_status() { "$work/artifacts/muster" members -http-addr=10.0.0.1:8500 | awk '$1 == "guest" { print $3 }'; }
lookup() { dig @10.0.0.1 -p 8600 +short files.service.consul; }
is_available() {
	is alive member_status
	is 1 field 10.0.0.1 'health/service/files?passing' length
	is 10.0.0.2 lookup
}

restart_keeps_instance() {
	step "a restart keeps the instance and the session"
	await is_available
	# A failure between two polls would end this session.
	api 10.0.0.1 session/create -X PUT -o /dev/null -d '{"Node": "guest", "Checks": ["serfHealth", "files"]}'
	local began=$SECONDS
	guest systemctl restart muster &
	local restart=$!
	while kill -0 $restart 2>/dev/null; do is_available; sleep 0.2; done
	wait $restart
	step "the restart took $((SECONDS - began))s"
	# Outlast the server's suspicion of the previous process.
	local end=$((SECONDS + 60))
	while ((SECONDS < end)); do is_available; sleep 0.2; done
	is 1 field 10.0.0.1 session/node/guest length
}

stop_removes_instance() {
	step "a stop removes them"
	guest systemctl stop muster
	await is left member_status
	await is 0 field 10.0.0.1 catalog/service/files length
	await is "" lookup
	is 0 field 10.0.0.1 session/node/guest length
	guest 'rm /etc/muster.d/files.hcl && systemctl start muster'
}

rejected_reload_fails() {
	systemctl reload muster
	cat >/etc/muster.d/scripts.hcl <<-'END'
		enable_local_script_checks = true
		check { name = "memory" interval = "3s" timeout = "2m" args = ["sh", "-c", "! rm /var/lib/muster/grow || exec tail /dev/zero"] }
	END
	fails systemctl reload muster
	await has "restart the agent" errors
	is active property ActiveState
	mkdir /etc/systemd/system/muster.service.d
	printf '[Service]\nMemoryMax=150M\n' >/etc/systemd/system/muster.service.d/memory.conf
	systemctl daemon-reload
	systemctl restart muster
	await has passing check memory
}

script_out_of_memory_spares_agent() {
	local pid=$(property MainPID)
	touch /var/lib/muster/grow
	await grep -q '^oom_kill 1' /sys/fs/cgroup/system.slice/muster.service/memory.events
	await has "OOM killer" journalctl --quiet -u muster
	await has passing check memory
	is "$pid" property MainPID
	is active property ActiveState
	rm /etc/muster.d/scripts.hcl
}

only_stop_and_leave_keep_it_down() {
	local signal restarts=0
	for signal in TERM KILL; do
		kill -s $signal "$(property MainPID)"
		await restarted $((++restarts))
		await is active property ActiveState
		await is 1 field 10.0.0.1 'health/service/web?passing' length
	done
	muster leave
	await is inactive property ActiveState
	systemctl start muster
	systemctl stop muster
	is inactive property ActiveState
}

late_address_is_retried() {
	echo 'mistake = 1' >/etc/muster.d/site.hcl
	fails systemctl start muster
	await has mistake errors
	echo 'bind_addr = "10.0.0.4"' >/etc/muster.d/site.hcl
	await has 10.0.0.4 errors
	await restarted 11
	# Emulated starts can be too slow to reach a limit. This interval is no longer than the pause between them.
	is 2s property StartLimitIntervalUSec
	ip address add 10.0.0.4/24 dev br0
	await is active property ActiveState
	await is 10.0.0.4 field 10.0.0.1 'health/service/web?passing' '.[].Node.Address'
	purge_package
	ip address delete 10.0.0.4/24 dev br0
}

# An emulated restart can take longer than the default five seconds, so the server tolerates 45 seconds of silence.
# It still detects a crash or a leave as fast as usual.
background "$work/artifacts/muster" agent -dev -node=server -bind=10.0.0.1 -client=10.0.0.1 -hcl="$(slow_timers)" \
	-hcl='gossip_lan { suspicion_mult = 15 }'
inside upgrade_keeps_reload_working
inside add_checked_instance
restart_keeps_instance
stop_removes_instance
inside rejected_reload_fails
inside script_out_of_memory_spares_agent
inside only_stop_and_leave_keep_it_down
inside late_address_is_retried
