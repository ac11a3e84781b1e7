# Follows docs/operations/secure-cluster.md with the guest as the workstation, reboots all hosts, and awaits the backup timer.

declare -A address=([workstation]=10.0.0.2 [server-1]=10.0.0.11 [server-2]=10.0.0.12 [server-3]=10.0.0.13 [app-1]=10.0.0.21)
at() { on "${address[$1]}" "set -e; export DEBIAN_FRONTEND=noninteractive; $2" </dev/null; }
machines() { systemctl --quiet "$@" systemd-nspawn@{server-1,server-2,server-3,app-1}; }

start_hosts() {
	stop_docker
	purge_package
	fetch new.deb -o muster_test_amd64.deb
	for root in /var/lib/machines/*; do
		slow_timers | install -D -m 644 /dev/stdin "$root/etc/muster.d/slow.hcl"
		# Otherwise the wakeups of three idle servers take the whole emulated CPU, and TLS handshakes time out.
		printf '[Service]\nTimerSlackNSec=50ms\n' | install -D -m 644 /dev/stdin "$root/etc/systemd/system/muster.service.d/slow.conf"
	done
	# After the reboot, a machine fails if it starts before its bridge exists.
	printf '[Unit]\nWants=network-online.target\nAfter=network-online.target\n' |
		install -D -m 644 /dev/stdin /etc/systemd/system/systemd-nspawn@.service.d/bridge.conf
	systemctl enable --quiet machines.target
	machines enable --now
}

# follow BLOCK runs a block on the hosts in its first line. If the guide shows its output, it awaits that.
# The hosts take turns: if three start programs at once on the emulated CPU, the servers' TLS handshakes time out.
follow() {
	local host
	step "$(head -n 2 "$1" | xargs -d '\n')"
	for host in $(sed -n '1{s/^# On //; s/,//g; p}' "$1"); do
		if [ -e "$1.filter" ]; then
			await is "$(sh "$1.filter" <"$1.text")" at "$host" "{ $(<"$1")"$'\n'"} | $(<"$1.filter")"
		elif [ -e "$1.text" ]; then
			await is "$(<"$1.text")" at "$host" "$(<"$1")"
		else
			at "$host" "trap '[ \$? = 0 ] || journalctl --no-pager --lines=40 >&2' EXIT; $(<"$1")" >>"$work/run/guide.log"
		fi
	done
}

blocks=$(mktemp -d -p "$work/run")
awk -v dir="$blocks" '/^```sh/ { file = block = sprintf("%s/%02d.sh", dir, ++n); next } /^```text/ { file = block ".text"; next }
	sub(/^<!-- test: /, "") { sub(/ -->$/, ""); print > (block ".filter"); next }
	/^```/ { file = "" } file { print > file }' docs/operations/secure-cluster.md
inside start_hosts
for host in "${!address[@]}"; do await at "$host" true; done
for block in "$blocks"/*.sh; do follow "$block"; done

step "root needs no token on a joined host"
await has 'ssh' at app-1 'sudo muster why ssh'
has 'had no ACL token' at app-1 'setpriv --reuid=nobody muster why ssh || true'

step "a host that shuts down leaves the cluster while it has a network"
at workstation 'systemctl stop systemd-nspawn@app-1; . cluster/cli.env; muster kv put greeting hello'
(await has app-1 at workstation '. cluster/cli.env; muster members -status=left') ||
	fail "$(guest journalctl --no-pager --root=/var/lib/machines/app-1 --unit=muster --lines=20)"
await is consul at workstation '. cluster/cli.env; muster catalog services'
reboot_guest
for output in "$blocks"/*.text; do follow "${output%.text}"; done
await is hello at workstation '. cluster/cli.env; muster kv get greeting'

step "the backup timer fires"
at server-1 'systemctl is-active muster-backup.timer; rm -f /var/lib/muster-backup/*.snap
	mkdir /run/systemd/system/muster-backup.timer.d
	printf "[Timer]\nOnCalendar=*:*:0/20\nRandomizedDelaySec=0\nAccuracySec=1s\n" >/run/systemd/system/muster-backup.timer.d/soon.conf
	systemctl daemon-reload'
await has KVS at server-1 'set -- /var/lib/muster-backup/*.snap; test -e $1; muster snapshot inspect $1'
inside machines disable --now
