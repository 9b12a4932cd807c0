{{- include "kvorum.checkValues" . }}
{{- include "kvorum.checkUpgrade" . }}
{{- $name := include "kvorum.name" . }}
{{- $values := .Values }}
{{- $scheme := ternary "HTTPS" "HTTP" $values.tls.enabled }}
{{- $metricsPort := include "kvorum.metricsPort" . }}
{{- /* The wildcard [::] accepts IPv6 and IPv4. A variable must not occur twice. */}}
{{- $listeners := dict "KVORUM_LISTEN" 7001 "KVORUM_HTTP" 8001 "KVORUM_PEER" 9001 }}
{{- if $values.metrics.enabled }}{{ $_ := set $listeners "KVORUM_METRICS_LISTEN" $metricsPort }}{{ end }}
{{- range $values.extraEnv }}{{ $_ := unset $listeners .name }}{{ end }}
{{- range $set := include "kvorum.sets" . | fromJsonArray }}
{{- $selector := include "kvorum.selector" $ | fromYaml }}
{{- $nodeSelector := deepCopy ($values.nodeSelector | default dict) }}
{{- with $set.zone }}
{{- $_ := set $selector "kvorum-zone" . }}
{{- $_ := set $nodeSelector "topology.kubernetes.io/zone" . }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "kvorum.metadata" (list $ $set.suffix) | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int $set.replicas }}
  # A node needs its peers to become ready.
  podManagementPolicy: Parallel
  {{- if include "kvorum.hasRolloutJob" $ }}
  # The Job {{ $name }}-rollout replaces the pods of all zones, one at a time.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  {{- end }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector $values.podLabels | toYaml | nindent 8 }}
      {{- $annotations := deepCopy ($values.podAnnotations | default dict) }}
      {{- if and $values.metrics.enabled $values.metrics.annotations }}
      {{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" $metricsPort) }}
      {{- end }}
      {{- with $values.config }}
      {{- $_ := set $annotations "checksum/config" (sha256sum .) }}
      {{- end }}
      {{- if $values.autoscaling.enabled }}
      {{- $_ := set $annotations "checksum/scaling" (print $values.replicas ".." $values.autoscaling.maxReplicas | sha256sum) }}
      {{- end }}
      annotations: {{- toYaml $annotations | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: {{ $values.autoscaling.enabled }}
      {{- include "kvorum.podSettings" $ | nindent 6 }}
      {{- with $nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with $values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- with $values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ toJson $selector }} }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector: { matchLabels: {{ toJson $selector }} }
        {{- end }}
      terminationGracePeriodSeconds: {{ int $values.terminationGracePeriodSeconds }}
      containers:
        - name: kvorum
          image: {{ include "kvorum.image" $ | quote }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_UID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
            - { name: KVORUM_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: KVORUM_HOST, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            {{- with $set.zone }}
            - { name: KVORUM_RACK, value: {{ quote . }} }
            {{- end }}
            - { name: KVORUM_CLUSTER, value: {{ include "kvorum.founders" $ | quote }} }
            - { name: KVORUM_JOIN, value: "{{ $name }}.$(POD_NAMESPACE).svc:8001" }
            - { name: KVORUM_ADVERTISE, value: "$(KVORUM_NODE_ID).{{ $name }}-nodes.$(POD_NAMESPACE).svc" }
            {{- range $variable, $port := $listeners }}
            - { name: {{ $variable }}, value: "[::]:{{ $port }}" }
            {{- end }}
            {{- $names := list (printf "%s.$(POD_NAMESPACE)" $name) "*.svc" (printf "*.svc.%s" $values.clusterDomain) }}
            {{- $names = concat $names ($values.tls.certManager.dnsNames | default list) (list (get $values.settings "http-names")) }}
            - { name: KVORUM_HTTP_NAMES, value: {{ compact $names | join "," | quote }} }
            - { name: KVORUM_CLUSTER_SECRET_FILE, value: /run/secrets/kvorum/cluster }
            {{- include "kvorum.clientEnv" (list $ "$(KVORUM_ADVERTISE)") | nindent 12 }}
            {{- if $values.auth.aclSecret }}
            - { name: KVORUM_ACL_FILE, value: /run/secrets/acl/users.acl }
            {{- end }}
            {{- if $values.tls.enabled }}
            - { name: KVORUM_TLS, value: {{ include "kvorum.tlsMode" $ }} }
            - { name: KVORUM_TLS_CERT, value: /run/secrets/tls/tls.crt }
            - { name: KVORUM_TLS_KEY, value: /run/secrets/tls/tls.key }
            - { name: KVORUM_TLS_CA, value: /run/secrets/tls/ca.crt }
            {{- end }}
            {{- if $values.tls.requireClientCertificates }}
            - { name: KVORUM_TLS_CLIENT_CA, value: /run/secrets/{{ if $values.tls.clientCaSecret }}clients{{ else }}tls{{ end }}/ca.crt }
            {{- end }}
            {{- if gt (int $values.processes) 1 }}
            - { name: KVORUM_PROCESSES, value: "{{ int $values.processes }}" }
            {{- end }}
            {{- if $values.config }}
            - { name: KVORUM_CONFIG, value: /etc/kvorum/kvorum.toml }
            {{- end }}
            {{- range $key, $value := omit $values.settings "http-names" }}
            - { name: KVORUM_{{ upper $key | replace "-" "_" }}, value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }} }
            {{- end }}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if $values.autoscaling.enabled }}
          envFrom:
            - configMapRef: { name: {{ $name }}-scaling, optional: true }
          {{- end }}
          ports:
            - { name: redis, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
            - { name: peer, containerPort: 9001 }
            {{- range $role, $port := include "kvorum.sentinelPorts" $ | fromYaml }}
            - { name: {{ $role }}, containerPort: {{ $port }} }
            {{- end }}
            {{- if $values.metrics.enabled }}
            - { name: metrics, containerPort: {{ $metricsPort }} }
            {{- end }}
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext: {{- toYaml $values.securityContext | nindent 12 }}
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Wait until new connections go elsewhere and it is safe to stop this node.
            preStop:
              exec:
                command: [sh, -c, 'sleep 5; kvorum safe-to-stop "$KVORUM_NODE_ID" --wait']
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /run/secrets/kvorum, readOnly: true }
            {{- if $values.auth.aclSecret }}
            - { name: acl, mountPath: /run/secrets/acl, readOnly: true }
            {{- end }}
            {{- if $values.tls.enabled }}
            - { name: tls, mountPath: /run/secrets/tls, readOnly: true }
            {{- end }}
            {{- if $values.tls.clientCaSecret }}
            - { name: clients, mountPath: /run/secrets/clients, readOnly: true }
            {{- end }}
            {{- if $values.config }}
            - { name: config, mountPath: /etc/kvorum, readOnly: true }
            {{- end }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- include "kvorum.secretVolume" (list "secrets" (include "kvorum.secretName" $) "password" "cluster") | nindent 8 }}
        {{- with $values.auth.aclSecret }}
        {{- include "kvorum.secretVolume" (list "acl" . "users.acl") | nindent 8 }}
        {{- end }}
        {{- if $values.tls.enabled }}
        {{- include "kvorum.secretVolume" (list "tls" (include "kvorum.tlsSecretName" $) "ca.crt" "tls.crt" "tls.key") | nindent 8 }}
        {{- end }}
        {{- with $values.tls.clientCaSecret }}
        {{- include "kvorum.secretVolume" (list "clients" . "ca.crt") | nindent 8 }}
        {{- end }}
        {{- if $values.config }}
        - { name: config, configMap: { name: {{ $name }}-config } }
        {{- end }}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ $values.persistence.size }} } }
{{- end }}
