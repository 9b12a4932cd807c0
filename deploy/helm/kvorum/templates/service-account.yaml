apiVersion: v1
kind: ServiceAccount
metadata: {{- include "kvorum.metadata" (list . "") | nindent 2 }}
