{{/* The parts that the pods of nodes and of Jobs have in common. */}}
{{- define "kvorum.podSettings" -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The variables with which the `kvorum` command reaches a node. Takes (list $ HOST). */}}
{{- define "kvorum.clientEnv" -}}
{{- $tls := (index . 0).Values.tls -}}
- { name: KVORUM_URL, value: "http{{ if $tls.enabled }}s{{ end }}://{{ index . 1 }}:8001" }
- { name: KVORUM_PASSWORD_FILE, value: /run/secrets/kvorum/password }
{{- if $tls.enabled }}
- { name: KVORUM_CA, value: /run/secrets/tls/ca.crt }
{{- end }}
{{- if $tls.requireClientCertificates }}
- { name: KVORUM_CERT, value: /run/secrets/tls/tls.crt }
- { name: KVORUM_CERT_KEY, value: /run/secrets/tls/tls.key }
{{- end }}
{{- end -}}

{{/*
A pod that runs a command against the cluster. Takes a dict with root, name and command, and
optionally restartPolicy, serviceAccount, env, envSecret, and caSecret, which is mounted at
/run/secrets/storage.
*/}}
{{- define "kvorum.clientPod" -}}
{{- $root := .root -}}
{{- $values := $root.Values -}}
metadata:
  labels:
    {{- $own := include "kvorum.releaseLabels" $root | fromYaml }}
    {{- merge (dict "app.kubernetes.io/component" .name) $own $values.podLabels | toYaml | nindent 4 }}
spec:
  restartPolicy: {{ default "Never" .restartPolicy }}
  {{- with .serviceAccount }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: false
  {{- include "kvorum.podSettings" $root | nindent 2 }}
  {{- with $values.nodeSelector }}
  nodeSelector: {{ toJson . }}
  {{- end }}
  containers:
    - name: {{ .name }}
      image: {{ include "kvorum.image" $root | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: {{ toJson .command }}
      env:
        {{- $host := printf "%s.%s.svc" (include "kvorum.name" $root) $root.Release.Namespace }}
        {{- include "kvorum.clientEnv" (list $root $host) | nindent 8 }}
        {{- range $name, $value := .env }}
        {{- if $value }}
        - { name: {{ $name }}, value: {{ quote $value }} }
        {{- end }}
        {{- end }}
      {{- with .envSecret }}
      envFrom:
        - secretRef: { name: {{ quote . }} }
      {{- end }}
      resources: {{- toYaml $values.jobResources | nindent 8 }}
      securityContext: {{- toYaml $values.securityContext | nindent 8 }}
      volumeMounts:
        - { name: secrets, mountPath: /run/secrets/kvorum, readOnly: true }
        {{- if $values.tls.enabled }}
        - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
        {{- end }}
        {{- if .caSecret }}
        - { name: storage, mountPath: /run/secrets/storage, readOnly: true }
        {{- end }}
  volumes:
    {{- include "kvorum.secretVolume" (list "secrets" (include "kvorum.secretName" $root) "password") | nindent 4 }}
    {{- if $values.tls.enabled }}
    {{- $own := ternary (list "tls.crt" "tls.key") (list) $values.tls.requireClientCertificates }}
    {{- include "kvorum.secretVolume" (concat (list "tls" (include "kvorum.tlsSecretName" $root) "ca.crt") $own) | nindent 4 }}
    {{- end }}
    {{- with .caSecret }}
    {{- include "kvorum.secretVolume" (list "storage" . "ca.crt") | nindent 4 }}
    {{- end }}
{{- end -}}

{{/*
A volume with some keys of a Secret. Takes (list VOLUME SECRET KEY…). It is mounted as a directory,
because the kubelet does not update a subPath when the Secret changes.
*/}}
{{- define "kvorum.secretVolume" -}}
- name: {{ index . 0 }}
  secret:
    secretName: {{ index . 1 | quote }}
    defaultMode: 288 # 0440
    items:
      {{- range slice . 2 }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
{{- end -}}
