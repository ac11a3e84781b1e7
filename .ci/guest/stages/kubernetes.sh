# The Helm chart in real pods, with the commands of its notes: a registration from a pod, the bridge, the loss of all pods, an upgrade,
# a crash, the loss of a server, and releases with only a client agent or only DNS.
. .ci/guest/kubernetes.sh

# install_servers TAG installs or upgrades the servers, adapted to one slow node.
install_servers() {
	helm upgrade --install muster packaging/chart --set "image.tag=$1,bridge=true,server.resources.requests.cpu=200m" \
		--set-json 'server.affinity={"podAntiAffinity": {}}' --set-literal "server.config=$(slow_timers)" >/dev/null
}
# notes WORDS runs the block of commands in the release's notes that contains these words.
notes() {
	local block
	block=$(helm get notes muster | awk -v RS= -v words="$1" '/^  / && index($0, words)')
	[ -n "$block" ] || fail "the notes have no command with \"$1\""
	pushd "$kube" >/dev/null
	eval "$block"
	popd >/dev/null
}
muster() { "$work/artifacts/muster" "$@"; }
# This replaces the function of lib.sh, because the servers deny requests without a token.
api() { curl -fsS --max-time 30 -H "Authorization: Bearer $(cat "$kube/root.token")" "${@:3}" "http://$1:8500/v1/$2"; }
# service_token NAME prints a new token that can register this service.
service_token() { muster acl token create -service-identity="$1" -format=json | jq -r .SecretID; }
service_address() { kubectl get service "$@" -o 'jsonpath={.spec.clusterIP}'; }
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
step "the chart forms a secure cluster"
kubectl create namespace muster
kubectl label namespace muster pod-security.kubernetes.io/enforce=restricted
install_servers latest
http=$(service_address muster-http)
rule=$(notes 'forward .')
is "$rule" sed -n "/^consul {/,/^}/{s/10.96.0.53 10.96.0.54/$(service_address muster-dns) $(service_address muster-dns-fallback)/; p}" docs/integrations/containers.md
start_coredns "$(sed '1a bind 10.0.0.3' <<<"$rule")"
notes readyReplicas
notes .management
notes port-forward
await muster kv put greeting hello
is 403 curl -s -o /dev/null -w '%{http_code}' -X PUT "http://$http:8500/v1/kv/greeting"
is 200 curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:8500/ui/
is ready curl -fsS --cacert "$kube/servers.pem" --resolve "muster-http.muster.svc:8501:$http" https://muster-http.muster.svc:8501/v1/agent/ready

step "a pod registers itself"
kubectl -n default run web --image=busybox:1 --restart=Never --env="TOKEN=$(service_token web)" -- sh -c '
	ip=$(busybox hostname -i)
	mkdir /www; echo hello >/www/index.html
	body="{\"Name\": \"web\", \"Address\": \"$ip\", \"Port\": 8080, \"Check\": {\"TCP\": \"$ip:8080\", \"Interval\": \"10s\"}}"
	until { printf "PUT /v1/agent/service/register HTTP/1.0\r\nAuthorization: Bearer $TOKEN\r\nContent-Length: ${#body}\r\n\r\n%s" "$body"; sleep 5; } |
		busybox nc muster-http.muster 8500 | busybox grep "200 OK"; do :; done
	exec httpd -f -p 8080 -h /www'
cluster_works

step "the bridge publishes a Service"
service_token shop >"$kube/bridge.token"
notes 'muster bridge set'
kubectl -n default expose pod web --name=shop --port=8080
kubectl -n default annotate service shop consul.hashicorp.com/service-sync=true
web=$(kubectl -n default get pod web -o 'jsonpath={.status.podIP}')
await is "$web" dig @10.0.0.3 +short shop.service.consul

step "all pods are deleted"
kubectl delete pods --all
await is "muster:latest muster:latest muster:latest" ready_images
cluster_works

step "an upgrade and the evictions update the servers"
guest ctr -n k8s.io images tag docker.io/library/muster:{latest,next}
install_servers next
(notes Eviction) &>"$work/run/evictions.log" &
GUEST_TIMEOUT=900 await is "muster:next muster:next muster:next" ready_images
wait $!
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
is "muster:next muster:next" ready_images
kubectl uncordon guest
await is "muster:next muster:next muster:next" ready_images
await is 3 field "$http" operator/raft/configuration '[.Servers[] | select(.Voter)] | length'
has "$leader" kubectl exec muster-0 -c muster -- /muster operator raft list-peers -token="$(cat "$kube/root.token")"
cluster_works

step "a release with only a client agent joins, and keeps its node ID"
kubectl get secret muster-client -o 'jsonpath={.data.secret}' | base64 -d |
	kubectl -n default create secret generic client --from-file=secret=/dev/stdin
helm -n default install agents packaging/chart --set servers=0,clients=true,clientSecret=client,image.tag=next \
	--set-literal "client.config=$(slow_timers)" >/dev/null
await is "$web" dig "@$(service_address -n default agents-muster-dns)" +short web.service.consul
await is 10.0.0.2 field "$http" catalog/node/guest .Node.Address
id=$(field 10.0.0.2 agent/self .Config.NodeID)
kubectl -n default delete pods -l app.kubernetes.io/instance=agents
await is ready api 10.0.0.2 agent/ready
is "$id" field 10.0.0.2 agent/self .Config.NodeID

# The client agent stands in for a server outside Kubernetes.
step "a release with only DNS reaches an address"
helm -n default install dns packaging/chart --set 'servers=0,dnsServers={10.0.0.2}' >/dev/null
for transport in +notcp +tcp; do
	await is "$web" dig "@$(service_address -n default dns-muster-dns)" +short $transport web.service.consul
done
