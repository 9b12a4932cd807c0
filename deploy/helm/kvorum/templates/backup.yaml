{{- with .Values.backup }}
{{- if .enabled }}
{{- $command := list "kvorum" "backup" .destination "--keep" (int .keep | toString) }}
{{- $env := dict "AWS_ENDPOINT_URL" .endpoint "AWS_REGION" .region }}
{{- if .caSecret }}
{{- $_ := set $env "AWS_CA_BUNDLE" "/run/secrets/storage/ca.crt" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "kvorum.metadata" (list $ "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .schedule }}
  {{- with .timeZone }}
  timeZone: {{ quote . }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: {{ int .activeDeadlineSeconds }}
      template:
        {{- include "kvorum.clientPod" (dict "root" $ "name" "backup" "command" $command "env" $env "envSecret" .existingSecret "caSecret" .caSecret) | nindent 8 }}
{{- end }}
{{- end }}
