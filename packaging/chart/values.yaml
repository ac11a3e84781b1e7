# The manual describes the chart in docs/integrations/containers.md#kubernetes.

# The number of servers: 1, 3, 5 or 7, or 0 if the servers run elsewhere. An upgrade can raise the
# number, but cannot lower it. Never roll back across a raise, which would cost the quorum.
servers: 3
# Runs a client agent on each Kubernetes node.
clients: false
# The IP addresses of servers elsewhere, which the DNS Service then uses instead of pods. Those
# servers must set addresses.dns, and answer on port 8600.
dnsServers: []

# The names of existing Secrets, whose key "secret" holds a file of "muster setup init". Without
# serverSecret, the chart generates both Secrets for its servers, and looks them up at each upgrade.
# "helm template" and GitOps tools cannot look up a Secret, so they need serverSecret.
serverSecret: ""
clientSecret: ""
# The datacenter and the DNS domain of the generated Secrets. Neither can change later. With your
# own Secrets or with dnsServers, set the domain so that the notes show the right rule for CoreDNS.
datacenter: dc1
domain: consul

# Enables the servers' etcd port 2379, with the Service NAME-etcd.
etcd: false
# Enables the servers' ZooKeeper port 2181, with the Service NAME-zookeeper.
zookeeper: false
# Creates the service account with which a bridge publishes this Kubernetes cluster's Services.
bridge: false

image:
  # Build the Dockerfile, push the image to your registry, and name it here.
  repository: muster
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# For example: [{name: registry}]
imagePullSecrets: []

server:
  # Additional configuration in HCL. Everyone who can read the pods can read it.
  config: ""
  # The name of a Secret with additional .hcl or .json files. It is mounted at /extra.
  configSecret: ""
  # A check runs as soon as a pod's port closes or opens in these ranges; see docs/guides/checks.md.
  # Narrow them to the pods' network. They also cover other hosts, whose firewalls may limit new
  # connections, and then reject a healthy instance's check.
  checkProbeCIDRs: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
  # Kubernetes does not let an upgrade change the storage.
  storage:
    size: 10Gi
    # The default is the Kubernetes cluster's default storage class.
    className: ""
  # Muster reads the memory limit from its cgroup.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}
  # Each server needs its own Kubernetes node, unless this value has the key podAntiAffinity.
  # To let the servers share a node, set {podAntiAffinity: {}}.
  affinity: {}
  nodeSelector: {}
  tolerations: []
  topologySpreadConstraints: []
  priorityClassName: ""

client:
  # These two values work like those of the servers.
  config: ""
  configSecret: ""
  # The data directory on each Kubernetes node. The default is /var/lib/muster-NAMESPACE-NAME.
  # An uninstall leaves the directory. Empty it before the agents join another Muster cluster.
  hostPath: ""
  resources:
    requests: {cpu: 50m, memory: 256Mi}
    limits: {memory: 256Mi}
  affinity: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
