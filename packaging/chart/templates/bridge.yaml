{{- if .Values.bridge }}
{{- $account := print (include "muster.name" .) "-bridge" }}
{{- /* The role and its binding have no namespace, so their names contain the release's. */}}
{{- $role := print .Release.Namespace ":" $account }}
apiVersion: v1
kind: ServiceAccount
{{ include "muster.metadata" (list . "bridge" "-bridge") }}
automountServiceAccountToken: false
---
# Kubernetes adds the keys "token" and "ca.crt". The token does not expire, because a bridge does
# not refresh it. Delete this Secret to revoke the token.
apiVersion: v1
kind: Secret
{{ include "muster.metadata" (list . "bridge" "-bridge") }}
  annotations:
    kubernetes.io/service-account.name: {{ $account }}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels:
    {{- include "muster.labels" (list . "bridge") | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels:
    {{- include "muster.labels" (list . "bridge") | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
