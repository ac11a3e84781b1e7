#!/bin/sh
# Replaces the instances of a service one at a time, without losing a request. It needs jq.
#
#   configs/rolling-deploy.sh SERVICE COMMAND [ARGUMENT...]
#
# COMMAND gets the instance's node and ID as two more arguments. It must stop the instance gracefully, start the new
# version with the same ID, and return once that serves requests. See docs/deployments.md.
#
# The script stops at the first failure, and leaves that instance drained. It skips instances that others have drained.
set -eu
[ $# -ge 2 ] || { echo "usage: $0 SERVICE COMMAND [ARGUMENT...]" >&2 && exit 1; }
service=$1
shift
explanation=$(muster why -format=json -- "$service")
instances=$(printf '%s' "$explanation" | jq -r '.Instances[] | .Node, .ServiceID, any(.Drains[]?; .Reason != "deployment")')
while IFS= read -r node <&3 && IFS= read -r id <&3 && read -r drained <&3; do
	if [ "$drained" = true ]; then
		printf 'Skipping %s on %s, which is drained for another reason.\n' "$id" "$node" >&2
		continue
	fi
	muster drain -wait=2m -reason=deployment -node="$node" -id="$id" -- "$service"
	"$@" "$node" "$id" 3<&-
	muster undrain -wait=2m -node="$node" -id="$id" -- "$service"
done 3<<END
$instances
END
