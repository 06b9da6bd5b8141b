apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
spec:
  type: {{ .Values.service.type }}
  {{- if not (include "streamkeeper.probeVersion" .) }}
  # The readiness probe of this image fails on a full disk, while clients must still read and delete.
  publishNotReadyAddresses: true
  {{- end }}
  ports:
    - name: streams
      port: {{ .Values.service.port }}
      targetPort: streams
  selector:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
