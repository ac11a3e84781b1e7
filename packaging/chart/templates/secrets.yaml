{{- if and .Values.servers (not .Values.serverSecret) }}
{{- $name := include "muster.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $secret := dict }}
{{- with lookup "v1" "Secret" $namespace (print $name "-server") }}
  {{- $secret = .data.secret | b64dec | mustFromJson }}
  {{- range $key := list "datacenter" "domain" }}
    {{- if ne (get $secret $key) (get $.Values $key) }}
      {{- fail (printf "%s=%s differs from the Secret %s-server, and cannot change; set %s=%s" $key (get $.Values $key) $name $key (get $secret $key)) }}
    {{- end }}
  {{- end }}
{{- else }}
  {{- /* Servers with existing data would not accept new tokens or a new gossip key. */}}
  {{- if lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $name "-0") }}
    {{- fail (printf "the volume claim data-%s-0 belongs to an earlier cluster, but the Secret %s-server is missing; set serverSecret to that cluster's Secret, or install into another namespace" $name $name) }}
  {{- end }}
  {{- $serverName := printf "server.%s.%s" .Values.datacenter .Values.domain }}
  {{- $pair := genSelfSignedCertWithKey $serverName (list "127.0.0.1") (list $serverName "localhost" (printf "%s-http.%s.svc" $name $namespace)) 36500 (genPrivateKey "ecdsa") }}
  {{- $secret = dict "datacenter" .Values.datacenter "domain" .Values.domain "servers" (list (printf "%s.%s.svc" $name $namespace))
    "gossip_key" (randBytes 32) "certificate" $pair.Cert "token" uuidv4 "key" $pair.Key "management" uuidv4 }}
{{- end }}
# Both Secrets are immutable. A tool that cannot look up the existing Secret generates new keys
# each time, and Kubernetes must refuse those.
apiVersion: v1
kind: Secret
{{ include "muster.metadata" (list . "server" "-server") }}
  annotations:
    # The servers' volumes outlive an uninstall, and their data needs this Secret.
    helm.sh/resource-policy: keep
immutable: true
data:
  secret: {{ toJson $secret | b64enc }}
---
# The client agents have their own Secret, because a Kubernetes node can read all keys of a Secret
# that one of its pods mounts.
apiVersion: v1
kind: Secret
{{ include "muster.metadata" (list . "client" "-client") }}
  annotations:
    # Otherwise an upgrade that names this Secret in clientSecret would delete it.
    helm.sh/resource-policy: keep
immutable: true
data:
  secret: {{ omit $secret "key" "management" | toJson | b64enc }}
{{- end }}
