{{- /*
Kubernetes updates each StatefulSet on its own, which with zones would stop one replica of a key in
every zone at once. So these StatefulSets have the strategy OnDelete, and after an upgrade or a
rollback a Job replaces their pods one at a time.

A StatefulSet that still has the strategy RollingUpdate is first changed by another Job, because a
server-side apply cannot remove the defaults that Kubernetes has added to that strategy.
*/}}
{{- if include "kvorum.hasRolloutJob" . }}
{{- $sets := list }}
{{- $pods := list }}
{{- $rolling := list }}
{{- range $set := include "kvorum.sets" . | fromJsonArray }}
{{- $sets = append $sets $set.name }}
{{- range until (int $set.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $set.name .) }}
{{- end }}
{{- if eq $set.strategy "RollingUpdate" }}
{{- $rolling = append $rolling $set.name }}
{{- end }}
{{- end }}
{{- $rules := list
  (dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" $sets "verbs" (list "get"))
  (dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get" "delete"))
  (dict "apiGroups" (list "") "resources" (list "pods/eviction") "resourceNames" $pods "verbs" (list "create")) }}
{{- include "kvorum.rolloutJob" (dict "root" . "name" "rollout" "hook" "post-upgrade,post-rollback" "args" (prepend $sets "replace") "rules" $rules) }}
{{- if $rolling }}
{{- $rules = list (dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" $rolling "verbs" (list "patch")) }}
{{- include "kvorum.rolloutJob" (dict "root" . "name" "prepare" "hook" "pre-upgrade" "args" (prepend $rolling "prepare") "rules" $rules) }}
{{- end }}
{{- end }}
