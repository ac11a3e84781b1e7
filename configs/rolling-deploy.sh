#!/bin/sh
# Replaces the instances of a service one at a time, without losing a request. It needs jq.
#
#   configs/rolling-deploy.sh [-idle=DURATION] [-grace=DURATION] [-wait=DURATION] SERVICE COMMAND [ARGUMENT...]
#
# The options are passed on to "muster drain". -wait, which is 2m by default, must exceed -idle, and also applies to "muster undrain".
#
# COMMAND gets the instance's node and ID as two more arguments. It must stop the instance gracefully, and start the new
# version with the same ID. It need not wait until that is ready. See docs/guides/deployments.md.
#
# The script stops at the first failure, and leaves that instance drained. To roll back, run it again with a command that
# installs the previous version: it begins with the unavailable instances. It skips instances that others have drained.
set -eu
usage() { echo "usage: $0 [-idle=DURATION] [-grace=DURATION] [-wait=DURATION] SERVICE COMMAND [ARGUMENT...]" >&2 && exit 1; }
idle='' grace='' wait=-wait=2m
while :; do
	case ${1-} in
	-idle=*) idle=$1 ;;
	-grace=*) grace=$1 ;;
	-wait=*[1-9]*) wait=$1 ;;
	-idle | -grace | -wait | -wait=*) usage ;; # without a wait, the instance would be stopped at once
	*) break ;;
	esac
	shift
done
[ $# -ge 2 ] || usage
service=$1
shift
drains=$(muster drain -list -format=json)
# After a broken release, "muster why" exits with 2 if no instance is registered, and with 1 if none is available.
explanation=$(muster why -format=json -- "$service") || [ $? = 2 ] || [ -n "$explanation" ]
# Instances in maintenance mode or on a failed host come last, because a new version cannot repair them.
instances=$(printf '%s\n' "$drains" "$explanation" | jq -rs --arg service "$service" '
	def has_check(f): any(.Checks[]? | select(.Type != "drain"); f);
	def rank:
		if has_check(.Type == "maintenance" or (.CheckID == "serfHealth" and .Status == "critical")) then 4
		elif any(.Drains[]?; true) then 0
		elif has_check(.Status == "critical") then 1
		elif has_check(.Status == "warning") then 2
		else 3 end;
	.[0] as $drains
	| [.[1].Instances[]?] + [$drains[]
		| select((.Registered | not) and (.Service // "" | ascii_downcase) == ($service | ascii_downcase))
		| .Node as $node | {Node, ServiceID, Drains: [., ($drains[] | select(.Node == $node and .Service == null))]}]
	| sort_by(rank)[] | .Node, .ServiceID, any(.Drains[]?; .Reason != "deployment")')
[ -n "$instances" ] || { printf 'Found no instance of %s.\n' "$service" >&2 && exit 1; }
trap '[ $? = 0 ] || printf "The deployment has stopped at %s on %s.\n" "$id" "$node" >&2' EXIT
while IFS= read -r node <&3 && IFS= read -r id <&3 && read -r drained <&3; do
	if [ "$drained" = true ]; then
		printf 'Skipping %s on %s, which is drained for another reason.\n' "$id" "$node" >&2
		continue
	fi
	muster drain "$wait" ${idle:+"$idle"} ${grace:+"$grace"} -reason=deployment -node="$node" -id="$id" -- "$service"
	"$@" "$node" "$id" 3<&-
	muster undrain "$wait" -node="$node" -id="$id" -- "$service"
done 3<<END
$instances
END
