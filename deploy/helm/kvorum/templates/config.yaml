{{- with .Values.config }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kvorum.metadata" (list $ "-config") | nindent 2 }}
data:
  kvorum.toml: {{ toJson . }}
{{- end }}
