{{- if .Values.servers }}
{{- $selector := include "muster.selector" (list . "server") }}
# Agents join through the name of this Service. The name must resolve before the pods are ready,
# because readiness requires quorum.
apiVersion: v1
kind: Service
{{ include "muster.metadata" (list . "server" "") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: server, port: 8300, targetPort: server}
    - {name: gossip-tcp, port: 8301, targetPort: gossip-tcp}
    - {name: gossip-udp, port: 8301, targetPort: gossip-udp, protocol: UDP}
---
apiVersion: v1
kind: Service
{{ include "muster.metadata" (list . "server" "-http") }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: http, port: 8500, targetPort: http}
    - {name: https, port: 8501, targetPort: https}
{{- range $protocol, $port := dict "etcd" 2379 "zookeeper" 2181 }}
{{- if get $.Values $protocol }}
---
apiVersion: v1
kind: Service
{{ include "muster.metadata" (list $ "server" (print "-" $protocol)) }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: {{ $protocol }}, port: {{ $port }}, targetPort: {{ $protocol }}}
{{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "muster.metadata" (list . "server" "") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "muster.metadata" (list . "server" "") }}
spec:
  serviceName: {{ include "muster.name" . }}
  replicas: {{ .Values.servers }}
  # The default policy waits for the first pod, which cannot become ready alone.
  podManagementPolicy: Parallel
  # With that policy, a rolling update deletes further pods while one is down. Evict the pods
  # instead, which the PodDisruptionBudget limits to one at a time.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    {{- include "muster.pod" (list . "server") | nindent 4 }}
  volumeClaimTemplates:
    # The claim has no labels with a version, because an upgrade must not change this template.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.server.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.server.storage.size }}}
{{- end }}
