{{- if .Values.clients }}
apiVersion: apps/v1
kind: DaemonSet
{{ include "muster.metadata" (list . "client" "-client") }}
spec:
  selector:
    matchLabels: {{- include "muster.selector" (list . "client") | nindent 6 }}
  template:
    {{- include "muster.pod" (list . "client") | nindent 4 }}
{{- end }}
