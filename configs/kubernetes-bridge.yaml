# The service account of a Kubernetes bridge. Apply this file to each cluster whose
# Services Muster should publish; see docs/integrations/bridges.md#kubernetes.
apiVersion: v1
kind: Namespace
metadata:
  name: muster-bridge
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: muster-bridge
  namespace: muster-bridge
automountServiceAccountToken: false
---
# Kubernetes adds the keys "token" and "ca.crt". The token does not expire, because a
# bridge does not refresh it. Delete this Secret to revoke it.
apiVersion: v1
kind: Secret
metadata:
  name: muster-bridge
  namespace: muster-bridge
  annotations:
    kubernetes.io/service-account.name: muster-bridge
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: muster-bridge
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
# For a bridge with -path=NAMESPACE, a RoleBinding in that namespace is sufficient.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: muster-bridge
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: muster-bridge
subjects:
  - kind: ServiceAccount
    name: muster-bridge
    namespace: muster-bridge
