# Three Muster servers; see docs/integrations/containers.md#kubernetes. Set the image before you apply this file.
# Without ACLs, every pod that can reach the servers has full access.
#
# To resolve the consul domain in all pods, add this block to the Corefile of CoreDNS,
# with the cluster IPs of the Services muster-dns and muster-dns-fallback:
#
#     consul {
#         forward . 10.96.0.53 10.96.0.54 {
#             policy sequential
#         }
#         errors
#     }
apiVersion: v1
kind: Namespace
metadata:
  name: muster
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Gives each server a DNS name for joining. The names must resolve before the pods are
# ready, because readiness requires quorum.
apiVersion: v1
kind: Service
metadata:
  name: muster
  namespace: muster
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: muster}
  ports:
    - {name: server, port: 8300, targetPort: server}
    - {name: gossip-tcp, port: 8301, targetPort: gossip-tcp}
    - {name: gossip-udp, port: 8301, targetPort: gossip-udp, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: muster-http
  namespace: muster
spec:
  selector: {app.kubernetes.io/name: muster}
  ports:
    - {name: http, port: 8500, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: muster-dns
  namespace: muster
spec:
  selector: {app.kubernetes.io/name: muster}
  ports:
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
---
# Without quorum, no pod is ready and muster-dns has no endpoints. The remaining servers
# still answer DNS queries from their own data, and this Service reaches them.
apiVersion: v1
kind: Service
metadata:
  name: muster-dns-fallback
  namespace: muster
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: muster}
  ports:
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: muster
  namespace: muster
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: muster}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: muster
  namespace: muster
spec:
  serviceName: muster
  replicas: 3
  # The default policy waits for the first pod, which cannot become ready alone.
  podManagementPolicy: Parallel
  # With that policy, a rolling update deletes further pods while one is down. Evict the pods instead, which the
  # PodDisruptionBudget limits to one at a time; see docs/integrations/containers.md#updating.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app.kubernetes.io/name: muster}
  template:
    metadata:
      labels: {app.kubernetes.io/name: muster}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise every mount makes the files in /data accessible to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: muster}
      containers:
        - name: muster
          # Build the Dockerfile, push the image to your registry, and name it here.
          image: muster
          imagePullPolicy: IfNotPresent
          command: [/muster]
          args:
            - agent
            - -server
            - -bootstrap-expect=3
            - -node=$(POD_NAME)
            # Applications can register through muster-http; see docs/guides/shared-nodes.md.
            - -shared-node=apps
            # A check runs as soon as a pod's port closes or opens in these ranges; see docs/guides/checks.md.
            # Narrow them to the pods' network: they also cover other hosts, whose firewalls
            # may limit new connections, and then reject a healthy instance's check.
            - -hcl=check_probe_cidrs=["10.0.0.0/8","172.16.0.0/12","192.168.0.0/16","fc00::/7"]
            - -advertise=$(POD_IP)
            - -client=0.0.0.0
            - -data-dir=/data
            - -config-dir=/config
            - -retry-join=muster-0.muster
            - -retry-join=muster-1.muster
            - -retry-join=muster-2.muster
            - -retry-interval=2s
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          ports:
            - {name: http, containerPort: 8500}
            - {name: dns-tcp, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            - {name: server, containerPort: 8300}
            - {name: gossip-tcp, containerPort: 8301}
            - {name: gossip-udp, containerPort: 8301, protocol: UDP}
          readinessProbe:
            httpGet: {path: /v1/agent/ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          # This endpoint also responds without quorum, which a restart would not repair.
          livenessProbe:
            httpGet: {path: /v1/status/leader, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          # Allows ten minutes for loading the data.
          startupProbe:
            httpGet: {path: /v1/status/leader, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          # Muster reads the memory limit from its cgroup.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          secret: {secretName: muster-config, optional: true}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
