{{/*
muster.pod is the pod template of the servers or the client agents. It takes a list of the root
context and the component, which is "server" or "client".
*/}}
{{- define "muster.pod" -}}
{{- $root := first . }}
{{- $values := get $root.Values (last .) }}
{{- $server := eq (last .) "server" -}}
metadata:
  labels:
    {{- include "muster.labels" . | nindent 4 }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with $root.Values.imagePullSecrets }}
  imagePullSecrets: {{ toJson . }}
  {{- end }}
  {{- range $key := list "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
  {{- with get $values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- $affinity := deepCopy ($values.affinity | default dict) }}
  {{- if and $server (not (hasKey $affinity "podAntiAffinity")) }}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "muster.selector" . | fromYaml)) }}
  {{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
  {{- end }}
  affinity: {{ toJson $affinity }}
  {{- if $server }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    # Otherwise every mount makes the files in /data accessible to the group.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- else }}
  hostNetwork: true
  # The secret may name the servers by a Kubernetes Service.
  dnsPolicy: ClusterFirstWithHostNet
  securityContext:
    # The kubelet creates a hostPath directory for root, and does not apply fsGroup to it.
    # The containers still have no capabilities.
    runAsUser: 0
    runAsGroup: 0
    seccompProfile: {type: RuntimeDefault}
  {{- end }}
  initContainers:
    # Only this container mounts the Secret, so that a client agent never holds the join token.
    - name: join
      {{- include "muster.container" . | nindent 6 }}
      args:
        - setup
        - join
        - -node=$(NODE)
        {{- if $server }}
        - -expect={{ $root.Values.servers }}
        {{- end }}
        - -config-dir=/config
        - /secret/secret
      env:
        - name: NODE
          valueFrom:
            fieldRef: {fieldPath: {{ ternary "metadata.name" "spec.nodeName" $server }}}
      volumeMounts:
        - {name: secret, mountPath: /secret, readOnly: true}
        - {name: config, mountPath: /config}
  containers:
    - name: muster
      {{- include "muster.container" . | nindent 6 }}
      args:
        - agent
        - -data-dir=/data
        - -config-dir=/config
        {{- if $values.configSecret }}
        - -config-dir=/extra
        {{- end }}
        - -retry-interval=2s
        # Catalog and health reads accept stale data while the leader fails.
        - -hcl=discovery_fallback_max_stale="72h"
        {{- if $server }}
        - -advertise=$(POD_IP)
        - -client=0.0.0.0
        - -hcl=ui_config{enabled=true}
        # Applications can register through the Service NAME-http; see docs/guides/shared-nodes.md.
        - -hcl=shared_node="apps"
        - -hcl=check_probe_cidrs={{ toJson $values.checkProbeCIDRs }}
        {{- if $root.Values.etcd }}
        - -etcd-port=2379
        {{- end }}
        {{- if $root.Values.zookeeper }}
        - -zookeeper-port=2181
        {{- end }}
        {{- else }}
        - -bind=$(POD_IP)
        - -client=$(POD_IP) 127.0.0.1
        {{- end }}
        {{- with $values.config }}
        - {{ print "-hcl=" . | toJson }}
        {{- end }}
      env:
        - name: POD_IP
          valueFrom:
            fieldRef: {fieldPath: status.podIP}
      ports:
        - {name: http, containerPort: 8500}
        - {name: dns-tcp, containerPort: 8600}
        - {name: dns-udp, containerPort: 8600, protocol: UDP}
        - {name: gossip-tcp, containerPort: 8301}
        - {name: gossip-udp, containerPort: 8301, protocol: UDP}
        {{- if $server }}
        - {name: https, containerPort: 8501}
        - {name: server, containerPort: 8300}
        {{- if $root.Values.etcd }}
        - {name: etcd, containerPort: 2379}
        {{- end }}
        {{- if $root.Values.zookeeper }}
        - {name: zookeeper, containerPort: 2181}
        {{- end }}
        {{- end }}
      readinessProbe:
        httpGet: {path: /v1/agent/ready, port: http}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- if $server }}
      # This endpoint also responds without quorum, which a restart would not repair. A client
      # agent has no such probe, because its response depends on the servers.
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
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: config, mountPath: /config, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if $values.configSecret }}
        - {name: extra, mountPath: /extra, readOnly: true}
        {{- end }}
  volumes:
    - name: secret
      secret:
        secretName: {{ include "muster.secret" . | quote }}
        # With this list, the pod's events name the key if a Secret lacks it.
        items: [{key: secret, path: secret}]
    # The files of "setup join" contain keys and tokens, which should not reach the node's disk.
    - name: config
      emptyDir: {medium: Memory}
    - name: tmp
      emptyDir: {}
    {{- with $values.configSecret }}
    - name: extra
      secret: {secretName: {{ quote . }}}
    {{- end }}
    {{- if not $server }}
    # An emptyDir would lose the node ID, the keyring and the discovery cache with each pod.
    - name: data
      hostPath:
        path: {{ $values.hostPath | default (printf "/var/lib/muster-%s-%s" $root.Release.Namespace (include "muster.name" $root)) | quote }}
        type: DirectoryOrCreate
    {{- end }}
{{- end }}

{{/* muster.container has the settings that both containers of a pod share. */}}
{{- define "muster.container" -}}
{{- $root := first . -}}
image: {{ print $root.Values.image.repository ":" ($root.Values.image.tag | default $root.Chart.AppVersion) | quote }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
command: [/muster]
resources: {{ (get $root.Values (last .)).resources | default dict | toJson }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
