# Lets the nodes of deploy/kubernetes.yaml scale their own StatefulSet according to the
# traffic (docs/operating/scale.md#autoscaling). Do not use another autoscaler beside it.
#
#   kvorum docs deploy/kubernetes-scaling.yaml | kubectl apply -f -
#   kubectl rollout restart statefulset kvorum
#
# Then remove `replicas` from your copy of kubernetes.yaml, and run the following command. Without
# it, the next `apply` resets the StatefulSet to one pod and stops the others:
#
#   kubectl apply set-last-applied -f kubernetes.yaml

apiVersion: v1
kind: ConfigMap
metadata:
  name: kvorum-scaling
  labels: { app.kubernetes.io/name: kvorum }
data:
  KVORUM_SCALE: 3..9
  KVORUM_SCALE_STATEFULSET: kvorum
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kvorum-scaling
  labels: { app.kubernetes.io/name: kvorum }
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [kvorum]
    verbs: [get, patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [kvorum]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kvorum-scaling
  labels: { app.kubernetes.io/name: kvorum }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kvorum-scaling }
subjects:
  - { kind: ServiceAccount, name: kvorum }
