{{- with .Values.backup }}
{{- if .enabled }}
{{- $env := dict "AWS_ENDPOINT_URL" .endpoint "AWS_REGION" .region }}
{{- if .caSecret }}
{{- $_ := set $env "AWS_CA_BUNDLE" "/run/secrets/storage/ca.crt" }}
{{- end }}
{{- $options := ternary (list "--keep" (int .keep | toString)) (list "--every" .every "--retain" (default "all:1d,1h:7d,1d:30d" .retain)) (empty .every) }}
{{- $command := concat (list "kvorum" "backup" .destination) $options }}
{{- $account := printf "%s-backup" (include "kvorum.name" $) }}
{{- $pod := dict "root" $ "name" "backup" "command" $command "env" $env "envSecret" .existingSecret "caSecret" .caSecret "serviceAccount" $account }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "kvorum.metadata" (list $ "-backup") | nindent 2 }}
  {{- with .serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
{{- if .every }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "kvorum.metadata" (list $ "-backup") | nindent 2 }}
spec:
  replicas: 1
  # Only one process can hold the lock of the destination.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "kvorum.releaseLabels" $ | nindent 6 }}
      app.kubernetes.io/component: backup
  template: {{- include "kvorum.clientPod" (set $pod "restartPolicy" "Always") | nindent 4 }}
{{- else }}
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
      template: {{- include "kvorum.clientPod" $pod | nindent 8 }}
{{- end }}
{{- end }}
{{- end }}
