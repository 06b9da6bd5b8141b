apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
data:
  streamkeeper.toml: |
    {{- $config := include "streamkeeper.config" . | fromJson }}
    {{- /* The rules come first, so that a file that is cut off cannot end one of them. */}}
    {{- range list (pick $config "retention-rule") (omit $config "retention-rule") }}
    {{- range $key, $value := . }}
    {{ $key }} = {{ toJson $value }}
    {{- end }}
    {{- end }}
