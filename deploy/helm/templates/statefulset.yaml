{{- if not (or .Values.storage.persistent (.Values.config).archive) }}
{{- fail "storage.persistent=false needs config.archive: each new pod would begin without streams" }}
{{- end }}
{{- $config := include "streamkeeper.config" . | fromJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}
  # The log has one owner.
  replicas: 1
  {{- with include "streamkeeper.podManagementPolicy" . }}
  podManagementPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: streamkeeper
      app.kubernetes.io/instance: {{ .Release.Name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: streamkeeper
        app.kubernetes.io/instance: {{ .Release.Name }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- $drain := include "streamkeeper.seconds" (get $config "drain-delay") }}
      {{- $shutdown := include "streamkeeper.seconds" (get $config "shutdown-timeout") }}
      # Longer than drain-delay and shutdown-timeout together.
      terminationGracePeriodSeconds: {{ add $drain $shutdown 15 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ (kindIs "string" . | ternary (dict "name" .) .).name | quote }}
        {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- /* `--reuse-values` of an older installation lacks the key. */}}
        {{- if ne (toString .Values.fixedUser) "false" }}
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        {{- end }}
        # Otherwise each new pod would first open the server's private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: streamkeeper
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.envSecretName }}
          envFrom:
            - secretRef:
                name: {{ . }}
          {{- end }}
          {{- if include "streamkeeper.isInMaintenance" . }}
          # The image has no `sleep`, so an empty server keeps the container running. Without ports, it is in no Service.
          args:
            - --storage=memory
            - --memory-limit=1MiB
            - --listen=127.0.0.1:0
            - --admin-listen=127.0.0.1:0
            - --log-level=error
          {{- else }}
          args:
            - --config=/etc/streamkeeper/streamkeeper.toml
            - --listen=:4437
            - {{ printf "--admin-listen=%s" .Values.adminListen | quote }}
            - --data-dir=/data/streams
            {{- if not .Values.storage.persistent }}
            - --archive-restore
            {{- end }}
          ports:
            - name: streams
              containerPort: 4437
            {{- if (.Values.monitoring).rules }}
            - name: admin
              containerPort: {{ regexFind "[0-9]+$" (toString .Values.adminListen) }}
            {{- end }}
          {{- $adminUrl := include "streamkeeper.adminUrl" . | quote }}
          # Recovering a large log or restoring an archive can take hours. The process exits if it cannot go on.
          startupProbe:
            exec:
              command: [/usr/local/bin/streamkeeper, probe, ready, {{ $adminUrl }}]
            timeoutSeconds: 5
            # One day.
            periodSeconds: 2
            failureThreshold: 43200
          # Unlike /readyz, it passes on a full disk, so that clients can still read and delete.
          readinessProbe:
            exec:
              command: [/usr/local/bin/streamkeeper, probe, ready, {{ $adminUrl }}]
            periodSeconds: 5
            timeoutSeconds: 5
          # It fails after a failed write or sync, and if the server is frozen. Only a restart helps then.
          livenessProbe:
            exec:
              command: [/usr/local/bin/streamkeeper, probe, live, {{ $adminUrl }}, --started]
            periodSeconds: 10
            timeoutSeconds: 30
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            {{- if .Values.backupClaimName }}
            - name: backups
              mountPath: /backups
            {{- end }}
            - name: config
              mountPath: /etc/streamkeeper
            {{- if .Values.secretName }}
            # A whole folder, because Kubernetes never updates a single mounted file.
            - name: secrets
              mountPath: /etc/streamkeeper/secrets
              readOnly: true
            {{- end }}
      volumes:
        {{- if not .Values.storage.persistent }}
        - name: data
          emptyDir:
            sizeLimit: {{ .Values.storage.size }}
        {{- end }}
        {{- with .Values.backupClaimName }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ . }}
        {{- end }}
        - name: config
          configMap:
            name: {{ include "streamkeeper.configName" . }}
        {{- if .Values.secretName }}
        - name: secrets
          secret:
            secretName: {{ .Values.secretName }}
            defaultMode: 0440
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- if .Values.storage.persistent }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
  {{- end }}
