{{- $job := printf "%s/%s" .Release.Namespace (include "kvorum.name" .) }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "kvorum.metadata" (list $ "" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "kvorum.selector" $ | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .interval }}
      # The rules and the dashboard treat a job as one cluster. A pod keeps its name, not its address.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ quote $job }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}
{{- if .Values.metrics.rules.enabled }}
{{- $file := .Files.Get "files/alerts.yaml" | fromYaml }}
{{- /* Restricts each metric in each rule to the job of this release. */}}
{{- range $file.groups }}
{{- range .rules }}
{{- $expr := regexReplaceAll `(kvorum_\w+)([^\w{]|$)` .expr "${1}{}${2}" }}
{{- $expr = regexReplaceAll `(kvorum_\w+)\{` $expr `${1}{job="kvorum",` }}
{{- $_ := set . "expr" (replace `job="kvorum"` (printf "job=%q" $job) $expr | replace ",}" "}") }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "kvorum.metadata" (list . "" .Values.metrics.rules.labels) | nindent 2 }}
spec: {{- toYaml $file | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kvorum.metadata" (list . "-dashboard" .Values.metrics.dashboard.labels) | nindent 2 }}
data:
  kvorum.json: |-
    {{- .Files.Get "files/grafana-dashboard.json" | trim | nindent 4 }}
{{- end }}
