{{- if (.Values.monitoring).rules }}
{{- $monitoring := .Values.monitoring }}
{{- if regexMatch "^(127\\.|localhost|\\[::1\\])" (toString .Values.adminListen) }}
{{- fail "monitoring.rules needs adminListen=:4438, so that Prometheus reaches the pod. Protect it with config.keys" }}
{{- end }}
{{- if and (or (.Values.config).keys $monitoring.key) (not (and $monitoring.key .Values.secretName)) }}
{{- fail "Prometheus needs a key with the grant admin:*. Add it to the Secret of secretName, and name its entry in monitoring.key" }}
{{- end }}
{{- $pod := dict "app.kubernetes.io/name" "streamkeeper" "app.kubernetes.io/instance" .Release.Name }}
{{- $labels := merge dict $pod ($monitoring.labels | default dict) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  # StreamkeeperDown finds the job by this label's value.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- toYaml $pod | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      {{- with $monitoring.key }}
      authorization:
        credentials:
          name: {{ $.Values.secretName }}
          key: {{ . }}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  groups:
    {{- $groups := (fromYaml $monitoring.rules).groups }}
    {{- required "monitoring.rules needs the content of a file: use --set-file" $groups | toYaml | nindent 4 }}
{{- end }}
