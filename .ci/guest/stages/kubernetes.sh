# configs/kubernetes.yaml in real pods: an update from the previous release, a registration from a pod, a crash, and the loss of a server.
. .ci/guest/kubernetes.sh

# apply IMAGE applies the manifest, adapted to one slow node.
apply() {
	kubectl create --dry-run=client --validate=false -o json -f configs/kubernetes.yaml |
		jq --arg image "$1" '(select(.kind == "StatefulSet").spec.template.spec) |=
			(del(.affinity) | .containers[0] |= (.image = $image | .resources.requests.cpu = "200m"))' |
		kubectl apply --server-side --validate=false -f - >/dev/null
}
service_address() { kubectl get service "$1" -o 'jsonpath={.spec.clusterIP}'; }
ready_images() {
	kubectl get pods -o json | jq -r '[.items[] | select(.status.containerStatuses[0].ready and (.metadata.deletionTimestamp | not)) |
		.spec.containers[0].image] | join(" ")'
}
# weigh_system WEIGHT sets the CPU weight of the system services. The pods together have 39.
weigh_system() { guest systemctl set-property --runtime system.slice "CPUWeight=$1"; }
cluster_works() {
	await is true api "$http" kv/other -X PUT
	await is hello api "$http" 'kv/greeting?raw'
	await is 1 field "$http" 'health/service/web?passing' length
	await is hello kubectl -n default exec web -- wget -qO- http://web.service.consul:8080/
}

start_kubernetes
step "the previous release forms a cluster"
kubectl create namespace muster
kubectl create secret generic muster-config --from-literal=slow.hcl="$(slow_timers)"
apply muster:previous
http=$(service_address muster-http)
start_coredns "$(sed -n '/^consul {/,/^}/p' docs/integrations/containers.md |
	sed "s/10.96.0.53 10.96.0.54/$(service_address muster-dns) $(service_address muster-dns-fallback)/; 1a bind 10.0.0.3")"
await is "muster:previous muster:previous muster:previous" ready_images
await is true api "$http" kv/greeting -X PUT -d hello

step "a pod registers itself"
kubectl -n default run web --image=busybox:1 --restart=Never -- sh -c '
	ip=$(busybox hostname -i)
	mkdir /www; echo hello >/www/index.html
	body="{\"Name\": \"web\", \"Address\": \"$ip\", \"Port\": 8080, \"Check\": {\"TCP\": \"$ip:8080\", \"Interval\": \"10s\"}}"
	until { printf "PUT /v1/agent/service/register HTTP/1.0\r\nContent-Length: ${#body}\r\n\r\n%s" "$body"; sleep 5; } |
		busybox nc muster-http.muster 8500 | busybox grep "200 OK"; do :; done
	exec httpd -f -p 8080 -h /www'
cluster_works

step "the manual's procedure updates the servers"
apply muster:latest
timeout 15m bash -c "$(sed -n '/^\$ for pod/,/^  done/{s/^\$ //; p}' docs/integrations/containers.md)" &>"$work/run/evictions.log"
await is "muster:latest muster:latest muster:latest" ready_images
cluster_works

# The interval is longer than any wait, and the pod does not register again, so only a probe can explain a change.
step "a crashed pod leaves DNS, and returns"
# Starting a container would starve the servers. The check would move to another one, which probes only after a success.
weigh_system 10
# The restarted container waits for a file, so that the test cannot miss its absence.
guest 'mkdir -p /srv/crash && touch /srv/crash/index.html'
kubectl -n default run crash --image=busybox:1 --overrides='{"spec": {"volumes": [{"name": "www", "hostPath": {"path": "/srv/crash"}}],
	"containers": [{"name": "crash", "image": "busybox:1", "volumeMounts": [{"name": "www", "mountPath": "/www"}],
	"command": ["sh", "-c", "until [ -e /www/index.html ]; do sleep 1; done; exec httpd -f -p 8080 -h /www"]}]}}'
kubectl -n default wait --for=condition=Ready --timeout=5m pod/crash
pod() { kubectl -n default get pod crash -o "jsonpath={.status.$1}"; }
lookup() { dig @10.0.0.3 +short crash.service.consul; }
address=$(pod podIP)
container=$(pod 'containerStatuses[0].containerID')
await api "$http" agent/service/register -X PUT -d "$(jq -n --arg address "$address" \
	'{Name: "crash", Address: $address, Port: 8080, Check: {HTTP: "http://\($address):8080/", Interval: "1h"}}')"
await is "$address" lookup
guest "rm /srv/crash/index.html && ctr -n k8s.io tasks kill --signal KILL ${container#*://}"
step killed
GUEST_TIMEOUT=30 await has NXDOMAIN dig @10.0.0.3 crash.service.consul
step "left DNS"
await is 1 pod 'containerStatuses[0].restartCount'
guest touch /srv/crash/index.html
step restarted
GUEST_TIMEOUT=30 await is "$address" lookup
step returned
weigh_system 100

step "the leader's pod is lost"
leader=$(field "$http" operator/raft/configuration '.Servers[] | select(.Leader).Node')
kubectl cordon guest
kubectl delete pod "$leader" --grace-period=1
cluster_works
is "muster:latest muster:latest" ready_images
kubectl uncordon guest
await is "muster:latest muster:latest muster:latest" ready_images
await is 3 field "$http" operator/raft/configuration '[.Servers[] | select(.Voter)] | length'
has "$leader" kubectl exec muster-0 -- /muster operator raft list-peers
cluster_works
