{{/* Names, labels, and the division of the nodes among StatefulSets. */}}

{{- define "kvorum.name" -}}
{{- $default := ternary .Release.Name (printf "%s-kvorum" .Release.Name) (contains "kvorum" .Release.Name) -}}
{{- .Values.fullnameOverride | default $default -}}
{{- end -}}

{{- define "kvorum.secretName" -}}
{{- .Values.auth.existingSecret | default (include "kvorum.name" .) -}}
{{- end -}}

{{- define "kvorum.tlsSecretName" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "kvorum.name" .)) -}}
{{- end -}}

{{/* The value of the setting `tls`. */}}
{{- define "kvorum.tlsMode" -}}
{{- if not .Values.tls.enabled }}off{{ else if .Values.tls.allowPlaintext }}optional{{ else }}required{{ end -}}
{{- end -}}

{{/* The tenth process needs port 9101 for its peers. */}}
{{- define "kvorum.metricsPort" -}}
{{- ternary 9101 9100 (lt (int .Values.processes) 10) -}}
{{- end -}}

{{- /* The open ports for Sentinel clients, by their names. */ -}}
{{- define "kvorum.sentinelPorts" -}}
{{- range $role, $default := dict "sentinel" 10001 "replica" 11001 }}
{{- $port := dig (print $role "-port") $default $.Values.settings }}
{{- if regexMatch "^[0-9]+$" (toString $port) }}
{{ $role }}: {{ $port }}
{{- else if regexMatch "^(?i)(on|true)$" (toString $port) }}
{{ $role }}: {{ $default }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "kvorum.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end -}}
{{- end -}}

{{- define "kvorum.releaseLabels" -}}
app.kubernetes.io/name: kvorum
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the pods of the nodes, but not the pods of Jobs. */}}
{{- define "kvorum.selector" -}}
{{ include "kvorum.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "kvorum.labels" -}}
{{ include "kvorum.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The metadata of an object. Takes (list $ NAME-SUFFIX), and optionally more labels. */}}
{{- define "kvorum.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "kvorum.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- $own := include "kvorum.labels" $root | fromYaml }}
  {{- mergeOverwrite $own (slice . 2 | first | default dict) | toYaml | nindent 2 }}
{{- end -}}

{{/*
The StatefulSets as a JSON array of { name, suffix, zone, replicas, running, strategy }. `running`
and `strategy` are the current scale and update strategy, or 0 and "" if the StatefulSet does not
exist. Node number k is in zone k modulo the number of zones.
*/}}
{{- define "kvorum.sets" -}}
{{- $zones := .Values.zones | default (list "") -}}
{{- $sets := list -}}
{{- range $index, $zone := $zones -}}
  {{- $suffix := ternary "" (printf "-%s" (regexReplaceAll "[_.]" (lower $zone) "-")) (eq $zone "") -}}
  {{- $name := print (include "kvorum.name" $) $suffix -}}
  {{- $live := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
  {{- $running := dig "spec" "replicas" 0 $live -}}
  {{- $strategy := dig "spec" "updateStrategy" "type" "" $live -}}
  {{- $replicas := div (sub (add $.Values.replicas (len $zones)) (add1 $index)) (len $zones) -}}
  {{- if $.Values.autoscaling.enabled }}{{ $replicas = max $replicas $running }}{{ end -}}
  {{- $sets = append $sets (dict "name" $name "suffix" $suffix "zone" $zone "replicas" $replicas "running" $running "strategy" $strategy) -}}
{{- end -}}
{{- toJson $sets -}}
{{- end -}}

{{/* The first three nodes, which found the cluster. The id of the cluster depends on this list. */}}
{{- define "kvorum.founders" -}}
{{- $sets := include "kvorum.sets" . | fromJsonArray -}}
{{- $members := list -}}
{{- range $k := until 3 -}}
  {{- $set := index $sets (mod $k (len $sets)) -}}
  {{- $pod := printf "%s-%d" $set.name (div $k (len $sets)) -}}
  {{- $location := ternary "" (printf "@dc1/%s" $set.zone) (eq $set.zone "") -}}
  {{- $members = append $members (printf "%s=%s.%s-nodes.$(POD_NAMESPACE).svc:7001%s" $pod $pod (include "kvorum.name" $) $location) -}}
{{- end -}}
{{- join "," $members -}}
{{- end -}}
