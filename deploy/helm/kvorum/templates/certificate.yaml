{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $name := include "kvorum.name" . }}
{{- $namespace := .Release.Namespace }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "kvorum.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "kvorum.tlsSecretName" . }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  commonName: {{ $name }}
  duration: {{ .Values.tls.certManager.duration }}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ $namespace }}
    {{- range list "svc" (printf "svc.%s" .Values.clusterDomain) }}
    - {{ $name }}.{{ $namespace }}.{{ . }}
    - "*.{{ $name }}-nodes.{{ $namespace }}.{{ . }}"
    {{- end }}
    # For a forwarded port.
    - localhost
    {{- range .Values.tls.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
