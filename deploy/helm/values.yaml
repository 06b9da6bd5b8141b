image:
  repository: streamkeeper
  # Default: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent

# Secrets with the credentials of your registry, such as [{name: registry}].
imagePullSecrets: []

# The configuration, as in deploy/streamkeeper.toml. The chart sets `listen`, `admin-listen` and `data-dir`.
# Here they only cause a warning. A `listen` on loopback is refused, because the pod would be reachable all the same.
# A key whose value is null or "" is omitted, so its default applies. Only `keys: ""` and `jwks: ""` are refused.
# Set `keys`, `jwks` or `anonymous`, because the server does not start without one of them.
# `drain-delay` is 5s unless it is given here. The pod's grace period follows from it and from `shutdown-timeout`.
# `allow-host` is the names of the service, unless it is given here: name the host of an ingress together with them.
config:
  log-format: json

# Operators: the observer, the API, metrics. The default is for the pod itself (kubectl port-forward). With keys,
# ":4438" lets Prometheus in. A sidecar that runs as another user needs a key too, or admin:* in `anonymous`.
adminListen: 127.0.0.1:4438

# Alerts, for the Prometheus Operator. They need adminListen ":4438".
monitoring:
  # The rules. With them, the chart adds a PrometheusRule and a PodMonitor: --set-file monitoring.rules=deploy/alerts.yaml
  rules: ""
  # The entry of secretName with a key that has the grant admin:*, such as operator.key.
  key: ""
  # The labels by which your Prometheus selects both objects, such as `release: prometheus`.
  labels: {}

# Secret with the files that the configuration names below /etc/streamkeeper/secrets: keys.json, cert.pem, key.pem. With
# keys.json in it, set config.keys to /etc/streamkeeper/secrets/keys.json.
secretName: ""

service:
  type: ClusterIP
  port: 4437

# Secret with environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION for config.archive.
envSecretName: ""
# Service account of the pod, for example one with a role that may use the bucket. Default: that of the namespace.
serviceAccountName: ""

storage:
  # false: no volume. The data is on the disk of the node, and each new pod restores it from config.archive. See
  # values-without-volume.yaml.
  persistent: true
  size: 10Gi
  # Default: that of the cluster.
  className: ""

# An existing PersistentVolumeClaim for backups. The pod mounts it at /backups.
backupClaimName: ""

# true: the pod serves no streams and does not open its data, so that you can restore or repair it with kubectl exec.
maintenance: false

# false: the pod names no user and no group, instead of 65532. Use it if your cluster assigns them, as OpenShift does.
fixedUser: true

resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

# With Parallel, an upgrade also replaces a pod that cannot start. Kubernetes refuses to change this later. Default: that of
# the existing StatefulSet, or Parallel for a new one. `helm template` cannot tell them apart, and sets none.
podManagementPolicy: ""

podAnnotations: {}
nodeSelector: {}
tolerations: []
