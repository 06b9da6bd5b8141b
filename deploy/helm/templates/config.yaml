apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
data:
  streamkeeper.toml: |
    {{- range $key, $value := include "streamkeeper.config" . | fromJson }}
    {{ $key }} = {{ toJson $value }}
    {{- end }}
