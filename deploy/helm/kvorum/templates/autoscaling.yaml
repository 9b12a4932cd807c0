{{- if .Values.autoscaling.enabled }}
{{- $name := include "kvorum.name" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kvorum.metadata" (list . "-scaling") | nindent 2 }}
data:
  KVORUM_SCALE: "{{ int .Values.replicas }}..{{ int .Values.autoscaling.maxReplicas }}"
  KVORUM_SCALE_STATEFULSET: {{ $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "kvorum.metadata" (list . "-scaling") | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "kvorum.metadata" (list . "-scaling") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-scaling }
subjects:
  - { kind: ServiceAccount, name: {{ $name }} }
{{- end }}
