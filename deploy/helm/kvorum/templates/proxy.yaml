{{- /* With --reuse-values, a release of an earlier chart has no value `proxy`. */}}
{{- with (.Values.proxy | default dict).address }}
{{- $name := include "kvorum.name" $ }}
{{- if $.Values.tls.requireClientCertificates }}
{{- fail "proxy.address cannot be used with tls.requireClientCertificates: the proxy has no certificate." }}
{{- end }}
# The configuration of HAProxy as a sidecar of an application. It has the rules of the file that
# `kvorum init` writes, but finds the nodes through DNS.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kvorum.metadata" (list $ "-haproxy") | nindent 2 }}
data:
  haproxy.cfg: |
    global
      # The default follows the limit of open files, which can be huge in a container.
      maxconn 4000

    defaults
      mode tcp
      timeout client 24d
      timeout server 24d
      timeout client-fin 30s
      option tcpka
      timeout connect 2s
      retries 3
      option redispatch 1
      timeout check 1500ms

    resolvers dns
      parse-resolv-conf
      accepted_payload_size 8192
      # While DNS is down, the proxy keeps the addresses that it knows.
      hold timeout 24d
      hold refused 24d
      hold other 24d

    frontend redis
      bind {{ . }}{{ if hasPrefix "/" . }} mode 666{{ end }}
      default_backend kvorum

    backend kvorum
      balance random(1)
      option httpchk HEAD /readyz
      http-check expect status 200,400
      default-server check inter 1s fastinter 2s fall 2 rise 1 on-marked-down shutdown-sessions
      {{- if $.Values.tls.enabled }}
      default-server ssl verify required ca-file /run/secrets/kvorum/ca.crt verifyhost {{ $name }}.{{ $.Release.Namespace }}.svc
      {{- end }}
      server-template node 64 {{ $name }}-nodes.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}:7001 port 8001 resolvers dns init-addr none
{{- end }}
