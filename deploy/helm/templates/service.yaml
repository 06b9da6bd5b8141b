apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
spec:
  type: {{ .Values.service.type }}
  ports:
    - name: streams
      port: {{ .Values.service.port }}
      targetPort: streams
  selector:
    app.kubernetes.io/name: streamkeeper
    app.kubernetes.io/instance: {{ .Release.Name }}
