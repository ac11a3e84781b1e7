{{- if .Values.dnsServers }}
{{- $family := ternary "IPv6" "IPv4" (contains ":" (first .Values.dnsServers)) }}
apiVersion: v1
kind: Service
{{ include "muster.metadata" (list . "dns" "-dns") }}
spec:
  # A Service uses only the endpoints of its own address family.
  ipFamilies: [{{ $family }}]
  ports:
    - {name: dns-tcp, port: 53, targetPort: 8600}
    - {name: dns-udp, port: 53, targetPort: 8600, protocol: UDP}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
{{ include "muster.metadata" (list . "dns" "-dns") }}
    kubernetes.io/service-name: {{ include "muster.name" . }}-dns
    endpointslice.kubernetes.io/managed-by: helm
addressType: {{ $family }}
ports:
  - {name: dns-tcp, port: 8600}
  - {name: dns-udp, port: 8600, protocol: UDP}
endpoints:
  {{- range .Values.dnsServers }}
  - {addresses: [{{ quote . }}], conditions: {ready: true}}
  {{- end }}
{{- else if or .Values.servers .Values.clients }}
{{- /*
Without quorum, no pod is ready and the Service NAME-dns has no endpoints. The remaining agents
still answer DNS queries from their own data, and the Service NAME-dns-fallback reaches them.
*/}}
{{- range $suffix, $unready := dict "-dns" false "-dns-fallback" true }}
---
apiVersion: v1
kind: Service
{{ include "muster.metadata" (list $ "dns" $suffix) }}
spec:
  {{- if $unready }}
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "muster.selector" (list $ (ternary "client" "server" (not $.Values.servers))) | nindent 4 }}
  ports:
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
{{- end }}
{{- end }}
