apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "streamkeeper.configName" . }}
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
immutable: true
data:
  streamkeeper.toml: |
    {{- include "streamkeeper.configFile" . | trim | nindent 4 }}
