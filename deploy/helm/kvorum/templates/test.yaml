# `helm test` succeeds if a client can log in through the Service and all keys are served.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kvorum.metadata" (list . "-test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "kvorum.clientPod" (dict "root" . "name" "test" "command" (list "kvorum" "status")) | nindent 4 }}
