{{/* The configuration as JSON, with the chart's defaults. The server reads `_` in a key as `-`. */}}
{{- define "streamkeeper.config" }}
{{- $names := list .Release.Name }}
{{- range list "" ".svc" ".svc.cluster.local" }}
{{- $names = append $names (printf "%s.%s%s" $.Release.Name $.Release.Namespace .) }}
{{- end }}
{{- $config := dict "allow-host" $names "drain-delay" "5s" "shutdown-timeout" "10s" }}
{{- range $key, $value := .Values.config }}
{{- if and (has $key (list "keys" "jwks")) (eq (toJson $value) `""`) }}
{{- fail (printf "config.%s is \"\", as from an unset variable, so the server would lack these credentials. Set the value, or remove it" $key) }}
{{- end }}
{{- if not (include "streamkeeper.isEmpty" (list $value)) }}
{{- if kindIs "slice" $value }}{{ $value = without $value nil "" }}{{ end }}
{{- $_ := set $config (replace "_" "-" $key) $value }}
{{- end }}
{{- end }}
{{- if not (or (get $config "keys") (get $config "jwks") (get $config "anonymous") .Values.envSecretName) }}
{{- fail "everyone who reaches the Service could read, write and delete all streams. To require a key: --set secretName=keys --set config.keys=/etc/streamkeeper/secrets/keys.json (see docs/operations/kubernetes.md). To allow that to everyone: --set 'config.anonymous=*:*'" }}
{{- end }}
{{- $isLocal := regexMatch "^(127\\.|localhost|\\[::1\\])" (toString .Values.adminListen) }}
{{- if not (or $isLocal (get $config "keys") (get $config "jwks") .Values.envSecretName (contains "admin" (toJson (get $config "anonymous")))) }}
{{- fail (printf "with adminListen=%v, every pod could see all streams and download backups. Set config.keys, or add admin:* to config.anonymous" .Values.adminListen) }}
{{- end }}
{{- $listen := get $config "listen" | join "," }}
{{- if regexMatch "^((127\\.|localhost|\\[::1\\])[^,]*,?)+$" $listen }}
{{- fail (printf "config.listen=%s cannot keep the server private: the pod listens on all addresses for its service. Remove it, and use service.port" $listen) }}
{{- end }}
{{- omit $config "listen" "admin-listen" "data-dir" | toJson }}
{{- end }}

{{/* Whether the only entry of a list is null, "" or {}. The values [], 0 and false are not empty: they override a default. */}}
{{- define "streamkeeper.isEmpty" }}
{{- if has (first . | toJson) (list "null" `""` "{}") }}true{{ end }}
{{- end }}

{{/* Compares the text, because `--set-string maintenance=false` would otherwise count as true. */}}
{{- define "streamkeeper.isInMaintenance" }}
{{- if eq (toString .Values.maintenance) "true" }}true{{ end }}
{{- end }}

{{/* The configuration file. */}}
{{- define "streamkeeper.configFile" }}
{{- $config := include "streamkeeper.config" . | fromJson }}
{{- range $key, $value := $config }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/*
The name of the ConfigMap, which follows from its content. A pod then runs with the configuration that its StatefulSet names,
or does not start, even if an upgrade has changed only one of the two objects.
*/}}
{{- define "streamkeeper.configName" }}
{{- .Release.Name }}-config-{{ include "streamkeeper.configFile" . | sha256sum | trunc 12 }}
{{- end }}

{{/* The seconds of a time such as `1m 30s`. Each part is rounded up. */}}
{{- define "streamkeeper.seconds" }}
{{- $units := dict "(ms|msec|millis)" 0.001 "(s|secs?|seconds?)" 1 "(m|mins?|minutes?)" 60 "(h|hrs?|hours?)" 3600 }}
{{- $rest := toString . | nospace }}
{{- $seconds := 0 }}
{{- range $part := regexFindAll "[0-9.]+[a-z]+" $rest -1 }}
{{- range $unit, $factor := $units }}
{{- if regexMatch (printf "^[0-9.]+%s$" $unit) $part }}
{{- $seconds = regexFind "[0-9.]+" $part | mulf $factor | ceil | add $seconds }}
{{- $rest = trimPrefix $part $rest }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $rest (ne $rest "0") }}
{{- fail (printf "config.drain-delay and config.shutdown-timeout need a time such as 30s or 2m, not %v" .) }}
{{- end }}
{{- $seconds }}
{{- end }}

{{/* The URL at which the pod reaches its own admin listener. */}}
{{- define "streamkeeper.adminUrl" }}
{{- $address := toString .Values.adminListen }}
{{- if not (regexMatch ":[1-9][0-9]*$" $address) }}
{{- fail (printf "adminListen needs a fixed port, such as 127.0.0.1:4438 or :4438, not %q" $address) }}
{{- end }}
{{- printf "http://%s" (regexReplaceAll "^(0\\.0\\.0\\.0)?:" $address "127.0.0.1:" | replace "[::]" "[::1]") }}
{{- end }}

{{/*
The podManagementPolicy, or nothing. `Parallel` lets an upgrade replace a pod that is not ready. But Kubernetes refuses to
change the field, so the chart chooses it only if it sees that the StatefulSet does not exist yet.
*/}}
{{- define "streamkeeper.podManagementPolicy" }}
{{- if .Values.podManagementPolicy }}
{{- .Values.podManagementPolicy }}
{{- else }}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if $existing }}
{{- $existing.spec.podManagementPolicy }}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
{{- /* Even an empty list is an object. Without a cluster, as in `helm template`, there is none. */ -}}
Parallel
{{- end }}
{{- end }}
{{- end }}
