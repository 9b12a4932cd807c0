{{- $surplus := list }}
{{- range $set := include "kvorum.sets" . | fromJsonArray }}
{{- range untilStep (int $set.replicas) (int $set.running) 1 }}
{{- $surplus = prepend $surplus (printf "%s-%d" $set.name .) }}
{{- end }}
{{- end }}
{{- if $surplus }}
{{- /* A pod that has never joined, for example because it is pending, has nothing to hand over. */}}
{{- $script := `members=$(kvorum status --json); for pod; do case $members in *\"$pod\"*) kvorum leave "$pod" --wait;; esac; done` }}
# Lets the nodes whose pods this upgrade removes hand over their keys. If that fails, the upgrade
# stops before it has changed anything.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kvorum.metadata" (list . "-scale-down") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    {{- include "kvorum.clientPod" (dict "root" . "name" "scale-down" "command" (concat (list "sh" "-ec" $script "sh") $surplus)) | nindent 4 }}
{{- end }}
