{{- if not .Values.auth.existingSecret }}
{{- $known := lookup "v1" "Secret" .Release.Namespace (include "kvorum.name" .) }}
# The volumes outlive an uninstall, so the password for their data does too.
apiVersion: v1
kind: Secret
metadata:
  {{- include "kvorum.metadata" (list . "") | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- range list "password" "cluster" }}
  {{ . }}: {{ dig "data" . (randAlphaNum 48 | b64enc) $known | quote }}
  {{- end }}
{{- end }}
