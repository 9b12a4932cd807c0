apiVersion: v1
kind: Service
metadata:
  {{- include "kvorum.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector: {{- include "kvorum.selector" . | nindent 4 }}
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
---
# Gives the nodes their DNS names. The names must resolve before the pods are ready, because a node
# needs its peers to become ready.
apiVersion: v1
kind: Service
metadata: {{- include "kvorum.metadata" (list . "-nodes" (include "kvorum.selector" . | fromYaml)) | nindent 2 }}
spec:
  clusterIP: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: {{- include "kvorum.selector" . | nindent 4 }}
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
    - { name: peer, port: 9001 }
    {{- range $role, $port := include "kvorum.sentinelPorts" $ | fromYaml }}
    - { name: {{ $role }}, port: {{ $port }} }
    {{- end }}
    {{- if .Values.metrics.enabled }}
    - { name: metrics, port: {{ include "kvorum.metricsPort" . }} }
    {{- end }}
