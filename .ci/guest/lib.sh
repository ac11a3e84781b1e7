# Functions for the stages. A stage runs natively in the guest's network namespace. Only "guest", "on" and "inside"
# run anything in the guest.

fail() { echo "FAILED: $*" >&2; exit 1; }
strict() { set -Eeuo pipefail; trap 'echo "FAILED in ${FUNCNAME[0]:-the stage}: $BASH_COMMAND" >&2' ERR; }
step() { printf '%(%T)T %s\n' -1 "$*"; }

# is TEXT COMMAND...: the command succeeds and prints exactly this.
is() { local got; got=$("${@:2}") && [ "$got" = "$1" ] || fail "${*:2}: got \"$got\", want \"$1\""; }
# has TEXT COMMAND...: the command succeeds, and its output contains this.
has() { local got; got=$("${@:2}" 2>&1) && [[ $got == *"$1"* ]] || fail "${*:2}: got \"$got\", want \"$1\" in it"; }
# fails COMMAND...
fails() { ! "$@" 2>&1 || fail "$* succeeded"; }
# await COMMAND...: repeats the command until it succeeds.
await() {
	local end=$((SECONDS + ${GUEST_TIMEOUT:-300}))
	while ((SECONDS < end)); do
		if ("$@") &>/dev/null; then return; fi
		sleep 2
	done
	"$@" || fail "$* did not succeed"
}
# api HOST PATH [FLAG...]
api() { curl -fsS --max-time 30 "${@:3}" "http://$1:8500/v1/$2"; }
# field HOST PATH FILTER
field() { api "$1" "$2" | jq -r "$3"; }

# slow_timers prints the settings for several agents that share the emulated CPU.
slow_timers() { echo 'performance { raft_multiplier = 10 } gossip_lan { probe_interval = "3s" probe_timeout = "2s" gossip_interval = "1s" }'; }

# on ADDRESS COMMAND: the connection is kept, because a login takes seconds.
on() {
	ssh -F /dev/null -i "$work/key" -o UserKnownHostsFile="$work/run/known_hosts" -o StrictHostKeyChecking=accept-new \
		-o BatchMode=yes -o LogLevel=error -o ConnectTimeout=30 -o ServerAliveInterval=15 \
		-o ControlMaster=auto -o ControlPath="$work/run/ssh-%h" -o ControlPersist=10m "root@$1" "${@:2}"
}
guest() { on 10.0.0.2 "$@"; }
disconnect() { for socket in "$work"/run/ssh-*; do ssh -F /dev/null -S "$socket" -O exit guest 2>/dev/null || true; done; }
# inside FUNCTION [ARGUMENT...] runs a function in the guest.
inside() {
	step "$*"
	guest bash <<<"$(declare -f); GUEST_TIMEOUT=${GUEST_TIMEOUT:-}; strict; ${*@Q} </dev/null"
}
reboot_guest() {
	step reboot
	guest 'touch /run/before-reboot; systemctl --no-block start reboot.target'
	disconnect
	await fails timeout 2 bash -c ': </dev/tcp/10.0.0.2/22'
	await guest test ! -e /run/before-reboot
}
# background PROGRAM [ARGUMENT...] runs a program natively until the stage ends.
background() {
	"$@" &>"$work/run/${1##*/}.log" &
	trap 'kill -KILL $(jobs -p); wait 2>/dev/null' EXIT
}

# These run in the guest.
fetch() { curl -fsS "http://10.0.0.1/$1" "${@:2}"; }
install_package() { fetch "$1.deb" -o /tmp/muster.deb && dpkg --install /tmp/muster.deb >/dev/null; }
purge_package() {
	rm -rf /etc/systemd/system/muster.service.d
	dpkg --purge muster &>/dev/null
}
load_images() {
	systemctl start docker
	for name; do fetch "$name.tar" | docker load --quiet; done
}
# manual_command SECTION WORDS runs the first command of containers.md that contains these words. The images are already built.
manual_command() {
	local command
	command=$(sed -n "/^## $1/,/^## /s/^\\$ //p" containers.md | grep -F -m 1 "$2") || fail "the manual has no command with \"$2\""
	eval "${command/ --build/}"
}
stop_docker() {
	systemctl disable --quiet --now docker.socket docker containerd
	iptables -P FORWARD ACCEPT # Docker's policy also drops the traffic of other bridges
}

unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
strict
