{{- /* This file has the rules that involve several values. values.schema.json has the others. */}}
{{- with .Values }}
{{- if not (or .servers .clients .dnsServers .bridge) }}
{{- fail "servers=0 leaves nothing to install; also set clients, dnsServers or bridge" }}
{{- end }}
{{- if and .servers .dnsServers }}
{{- fail "dnsServers names servers outside this release, so it requires servers=0" }}
{{- end }}
{{- if and .clients (not .clientSecret) (or (not .servers) .serverSecret) }}
{{- fail "clients=true requires clientSecret if servers=0 or serverSecret is set; name a Secret whose key \"secret\" holds the file client.secret" }}
{{- end }}
{{- range $key := list "etcd" "zookeeper" "serverSecret" }}
{{- if and (get $.Values $key) (not $.Values.servers) }}
{{- fail (printf "%s applies only to servers, but servers is 0; remove %s, or raise servers" $key $key) }}
{{- end }}
{{- end }}
{{- range .dnsServers }}
{{- if ne (contains ":" .) (contains ":" (first $.Values.dnsServers)) }}
{{- fail "dnsServers has both IPv4 and IPv6 addresses; list only the addresses of one family" }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Kubernetes would stop the surplus servers at once, and they would keep their votes. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "muster.name" .) }}
{{- if lt (int $.Values.servers) (int .spec.replicas) }}
{{- fail (printf "servers=%d would remove some of the %d servers, which can cost the quorum; keep servers=%d, or save a snapshot, uninstall the release, delete its volume claims, install it again, and restore the snapshot" (int $.Values.servers) (int .spec.replicas) (int .spec.replicas)) }}
{{- end }}
{{- end }}

{{- /* Kubernetes keeps the pods' endpoints when a Service loses its selector. */}}
{{- with lookup "v1" "Service" .Release.Namespace (print (include "muster.name" .) "-dns") }}
{{- if and $.Values.dnsServers .spec.selector }}
{{- fail (printf "the Service %s uses pods, and cannot switch to dnsServers; delete that Service first" .metadata.name) }}
{{- end }}
{{- end }}
