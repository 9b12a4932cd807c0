{{/* Is not empty if a Job replaces the pods, because they belong to several StatefulSets. */}}
{{- define "kvorum.hasRolloutJob" -}}
{{- if gt (len (.Values.zones | default list)) 1 }}true{{ end -}}
{{- end -}}

{{/*
A hook that runs files/rollout.mjs, with its files and rights. Takes a dict with root, name, hook,
args, and the rules of its Role.
*/}}
{{- define "kvorum.rolloutJob" -}}
{{- $root := .root -}}
{{- $values := $root.Values -}}
{{- $metadata := include "kvorum.metadata" (list $root (print "-" .name)) | fromYaml -}}
{{- $hook := dict "helm.sh/hook" .hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- $job := merge (dict "annotations" (merge (dict "helm.sh/hook-weight" "1") $hook)) $metadata -}}
{{- /* Before an upgrade, only hooks exist. Later, ordinary objects outlast a timeout of Helm. */ -}}
{{- if eq .hook "pre-upgrade" }}{{ $_ := set $metadata "annotations" $hook }}{{ end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
rules: {{- toYaml .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $metadata.name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $metadata.name }} }
---
apiVersion: v1
kind: ConfigMap
metadata: {{- toYaml $metadata | nindent 2 }}
data: {{- ($root.Files.Glob "files/rollout*.mjs").AsConfig | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml $job | nindent 2 }}
spec:
  template:
    metadata:
      labels:
        {{- $own := include "kvorum.releaseLabels" $root | fromYaml }}
        {{- merge (dict "app.kubernetes.io/component" .name) $own $values.podLabels | toYaml | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $metadata.name }}
      {{- include "kvorum.podSettings" $root | nindent 6 }}
      {{- with $values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      containers:
        - name: {{ .name }}
          image: {{ include "kvorum.image" $root | quote }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command: {{ concat (list "node" "/etc/rollout/rollout.mjs") .args | toJson }}
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: TOKEN_FILE, value: /var/run/secrets/kubernetes.io/serviceaccount/token }
            - { name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
          resources: {{- toYaml $values.jobResources | nindent 12 }}
          securityContext: {{- toYaml $values.securityContext | nindent 12 }}
          volumeMounts:
            - { name: rollout, mountPath: /etc/rollout, readOnly: true }
      volumes:
        - { name: rollout, configMap: { name: {{ $metadata.name }} } }
{{- end -}}
