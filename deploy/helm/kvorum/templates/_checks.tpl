{{/* Rejects values that the schema allows but that would not work, before anything is changed. */}}
{{- define "kvorum.checkValues" -}}
{{- $values := .Values -}}
{{- $tls := $values.tls -}}
{{- $issuer := dig "certManager" "issuerRef" "name" "" $tls -}}
{{- if and $tls.enabled (eq (empty $tls.existingSecret) (empty $issuer)) -}}
  {{- fail "tls.enabled needs one source for the certificate: set either tls.existingSecret or tls.certManager.issuerRef.name." -}}
{{- end -}}
{{- if and (not $tls.enabled) (or $tls.existingSecret $issuer) -}}
  {{- fail "A certificate is configured, but TLS is off: set tls.enabled, or remove the certificate." -}}
{{- end -}}
{{- if and $tls.requireClientCertificates (ne (include "kvorum.tlsMode" .) "required") -}}
  {{- fail "tls.requireClientCertificates needs tls.enabled without tls.allowPlaintext." -}}
{{- end -}}
{{- if and $tls.clientCaSecret (not $tls.requireClientCertificates) -}}
  {{- fail "tls.clientCaSecret has no effect without tls.requireClientCertificates." -}}
{{- end -}}
{{- if and $values.backup.enabled (not $values.backup.destination) -}}
  {{- fail "backup.enabled needs backup.destination (s3://BUCKET/PREFIX)." -}}
{{- end -}}
{{- if and $values.metrics.serviceMonitor.enabled (not $values.metrics.enabled) -}}
  {{- fail "metrics.serviceMonitor.enabled needs metrics.enabled." -}}
{{- end -}}
{{- if and $values.metrics.rules.enabled (not $values.metrics.serviceMonitor.enabled) -}}
  {{- fail "metrics.rules.enabled needs metrics.serviceMonitor.enabled, whose job label the rules select." -}}
{{- end -}}
{{- if and $values.autoscaling.enabled $values.zones -}}
  {{- fail "autoscaling.enabled scales one StatefulSet, but zones creates several: use only one of the two." -}}
{{- end -}}
{{- if and $values.autoscaling.enabled (lt (int $values.autoscaling.maxReplicas) (int $values.replicas)) -}}
  {{- fail "autoscaling.maxReplicas is below replicas, which is the minimum." -}}
{{- end -}}
{{- if gt (len $values.zones) (int $values.replicas) -}}
  {{- fail "There are more zones than nodes: raise replicas, or list fewer zones." -}}
{{- end -}}
{{- $name := include "kvorum.name" . -}}
{{- range include "kvorum.sets" . | fromJsonArray -}}
  {{- if or (gt (len .name) 52) (gt (len $name) 45) (not (regexMatch "^[a-z][-a-z0-9]*$" .name)) -}}
    {{- fail (printf "The name %s is too long or is no DNS label: set fullnameOverride to a short name that begins with a letter." .name) -}}
  {{- end -}}
{{- end -}}
{{- range $key, $_ := $values.settings -}}
  {{- if regexMatch "^(node-id|data|listen|http|peer|metrics-listen|cluster|join|advertise|host|rack|dc|processes|scale|scale-statefulset|tls.*|cluster-secret-file|password.*|acl-file)$" $key -}}
    {{- fail (printf "settings.%s is set by the chart: remove it, and see values.yaml for the value that controls it." $key) -}}
  {{- end -}}
{{- end -}}
{{- $memory := include "kvorum.mebibytes" (get $values.settings "memory") | int -}}
{{- $limit := include "kvorum.mebibytes" (dig "limits" "memory" "" ($values.resources | default dict)) | int -}}
{{- /* With --reuse-values, a release of an earlier chart has no value `processes`. */ -}}
{{- $overhead := mul 300 ($values.processes | default 1) -}}
{{- /* Several processes have a supervisor. */ -}}
{{- $overhead = add $overhead (ternary 0 80 (eq $overhead 300)) -}}
{{- if and $memory $limit (lt $limit (add $memory $overhead)) -}}
  {{- $users := ternary "the process needs" "the processes need" (eq $overhead 300) -}}
  {{- fail (printf "settings.memory is %d MiB and %s %d MiB more, but resources.limits.memory is %d MiB: lower the first or raise the second." $memory $users $overhead $limit) -}}
{{- end -}}
{{- end -}}

{{/* Converts a size such as 512mb or 2Gi to MiB. The result is 0 for other units. */}}
{{- define "kvorum.mebibytes" -}}
{{- $text := toString . | lower -}}
{{- $units := dict "mb" 1 "mi" 1 "mib" 1 "m" 0.953 "gb" 1024 "gi" 1024 "gib" 1024 "g" 953 -}}
{{- mulf (regexFind "^[0-9.]+" $text | default 0) (get $units (regexFind "[a-z]*$" $text) | default 0) | int -}}
{{- end -}}

{{/* Rejects upgrades after which restarted nodes could not rejoin the running nodes. */}}
{{- define "kvorum.checkUpgrade" -}}
{{- $mode := include "kvorum.tlsMode" . -}}
{{- $founders := include "kvorum.founders" . -}}
{{- $sets := ternary (lookup "apps/v1" "StatefulSet" .Release.Namespace "") dict .Release.IsUpgrade -}}
{{- range get $sets "items" | default list -}}
  {{- $labels := .metadata.labels | default dict -}}
  {{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (eq (get $labels "app.kubernetes.io/name") "kvorum") -}}
    {{- $env := dict "KVORUM_TLS" "off" -}}
    {{- range (first .spec.template.spec.containers).env }}{{ $_ := set $env .name .value }}{{ end -}}
    {{- if ne $env.KVORUM_CLUSTER $founders -}}
      {{- fail "zones and fullnameOverride cannot change, because the id of the cluster depends on them. Restore their values, or install a new release and restore a backup into it." -}}
    {{- end -}}
    {{- if and (ne $env.KVORUM_TLS $mode) (not (has "optional" (list $env.KVORUM_TLS $mode))) -}}
      {{- fail "Nodes with and without TLS cannot talk to each other. First upgrade with tls.enabled and tls.allowPlaintext, and wait for the rollout." -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
