#!/bin/sh
# Leader election: the process that holds the lock writes its name to
# election/leader. The fencing token rejects writes from a process that has lost the
# lock without noticing.
#
#   configs/leader.sh [NAME]
export NAME="${1:-$(hostname)}"
exec muster lock election '
while muster kv put -lock="$MUSTER_LOCK_KEY" -fence="$MUSTER_LOCK_FENCE" election/leader "$NAME"; do
	sleep 1 # do the work of the leader here
done'
