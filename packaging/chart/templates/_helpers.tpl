{{/*
muster.name is the prefix of all objects' names. It leaves room for the longest suffix,
"-dns-fallback", in the 63 characters of a Service's name.
*/}}
{{- define "muster.name" -}}
{{ ternary .Release.Name (print .Release.Name "-muster") (contains "muster" .Release.Name) | trunc 50 | trimSuffix "-" }}
{{- end }}

{{/* The templates below take a list of the root context and a component, such as "server". */}}

{{- define "muster.selector" -}}
app.kubernetes.io/name: muster
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "muster.labels" -}}
{{- $root := first . -}}
{{ include "muster.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ print $root.Chart.Name "-" $root.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* muster.metadata takes the suffix of the object's name as a third element. Its last key is "labels". */}}
{{- define "muster.metadata" -}}
metadata:
  name: {{ include "muster.name" (first .) }}{{ index . 2 }}
  namespace: {{ (first .).Release.Namespace | quote }}
  labels:
    {{- include "muster.labels" . | nindent 4 }}
{{- end }}

{{/* muster.secret is the name of the Secret with which the component's agents join. */}}
{{- define "muster.secret" -}}
{{ get (first .).Values (print (index . 1) "Secret") | default (print (include "muster.name" (first .)) "-" (index . 1)) }}
{{- end }}
