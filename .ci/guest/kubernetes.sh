# A Kubernetes cluster with the guest as its only node. The control plane and CoreDNS run natively beside the guest,
# with Muster as their etcd.
readonly kube=$work/run/kubernetes
export KUBECONFIG=$kube/config KUBECACHEDIR=$kube/cache HELM_CACHE_HOME=$kube/cache

write_credentials() {
	local token=$(openssl rand -hex 16)
	openssl req -x509 -newkey rsa:2048 -nodes -keyout "$kube/key" -out "$kube/crt" -subj /CN=kube -addext subjectAltName=IP:10.0.0.1,DNS:kubernetes.default.svc 2>/dev/null
	echo "$token,admin,1,system:masters" >"$kube/tokens"
	jq -n --arg token "$token" --rawfile ca "$kube/crt" '{apiVersion: "v1", kind: "Config", "current-context": "guest",
		contexts: [{name: "guest", context: {cluster: "guest", user: "admin", namespace: "muster"}}], users: [{name: "admin", user: {$token}}],
		clusters: [{name: "guest", cluster: {server: "https://10.0.0.1:6443", "certificate-authority-data": ($ca | @base64)}}]}' >"$KUBECONFIG"
	chmod 600 "$KUBECONFIG"
}

# prepare_node and start_node run in the guest.
prepare_node() {
	stop_docker
	for program in kubelet kube-proxy; do fetch $program | install /dev/stdin /usr/local/bin/$program; done
	modprobe br_netfilter
	sysctl -q net.ipv4.ip_forward=1
	ip route replace 10.96.0.0/16 dev br0
	mkdir -p /etc/cni/net.d /srv/volume{0,1,2}
	printf '%s\n' 'version = 2' '[plugins."io.containerd.grpc.v1.cri"]' 'sandbox_image = "busybox:1"' 'cni.bin_dir = "/usr/lib/cni"' >/etc/containerd/config.toml
	echo '{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
		"hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}' >/etc/cni/net.d/pods.conflist
	systemctl start containerd
	for image in busybox new; do fetch $image.tar | ctr -n k8s.io images import - >/dev/null; done
}

start_node() {
	systemd-run --quiet -u kubelet kubelet --kubeconfig=/root/kubeconfig --node-ip=10.0.0.2 --cluster-dns=10.0.0.3 \
		--cluster-domain=cluster.local --resolv-conf= --housekeeping-interval=60s
	systemd-run --quiet -u kube-proxy kube-proxy --kubeconfig=/root/kubeconfig --cluster-cidr=10.244.0.0/16
}

start_kubernetes() {
	mkdir "$kube"
	write_credentials
	ip address replace 10.0.0.3/24 dev tap0
	for network in 10.96.0.0/16 10.244.0.0/16; do ip route replace $network via 10.0.0.2; done
	# Port 8500 stays free for "kubectl port-forward".
	background "$work/artifacts/muster" agent -dev -log-level=warn -etcd-port=2379 -http-port=8400
	background kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=10.0.0.1 --advertise-address=10.0.0.1 \
		--tls-cert-file="$kube/crt" --tls-private-key-file="$kube/key" --token-auth-file="$kube/tokens" --authorization-mode=RBAC \
		--service-account-key-file="$kube/crt" --service-account-signing-key-file="$kube/key" --service-account-issuer=https://10.0.0.1:6443 \
		--service-cluster-ip-range=10.96.0.0/16 --kubelet-preferred-address-types=InternalIP
	ln -sf "$(command -v kubelet)" "$(command -v kube-proxy)" "$work/artifacts"
	guest 'cat >kubeconfig' <"$KUBECONFIG"
	inside prepare_node
	await kubectl get --raw /readyz
	background kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 --root-ca-file="$kube/crt" \
		--service-account-private-key-file="$kube/key" --node-monitor-grace-period=10m --flex-volume-plugin-dir="$kube/flex"
	background kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0
	inside start_node
	# Unlike hostPath volumes, local volumes get the pod's fsGroup.
	jq -n 'range(3) | {apiVersion: "v1", kind: "PersistentVolume", metadata: {name: "volume\(.)"}, spec: {capacity: {storage: "10Gi"},
		accessModes: ["ReadWriteOnce"], local: {path: "/srv/volume\(.)"}, nodeAffinity: {required: {nodeSelectorTerms:
		[{matchExpressions: [{key: "kubernetes.io/hostname", operator: "Exists"}]}]}}}}' | kubectl create --validate=false -f -
}

# start_coredns BLOCK serves the cluster's domain and one more block of a Corefile.
start_coredns() {
	printf '%s\n' '. {' 'bind 10.0.0.3' 'kubernetes cluster.local {' "kubeconfig $KUBECONFIG" '}' '}' "$1" >"$kube/Corefile"
	background coredns -conf "$kube/Corefile"
}
