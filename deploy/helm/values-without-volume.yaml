# A server without a persistent volume: helm install streams deploy/helm -f deploy/helm/values-without-volume.yaml
# A pod that stops sends its last data, or ends with status 1.
# The loss of a node costs about the last second; see docs/operations/object-storage.md.
config:
  keys: /etc/streamkeeper/secrets/keys.json
  archive: s3://my-bucket/streams
  # Older history stays in the bucket. A new pod downloads this much, and the journal.
  local-bytes: 2GB

# kubectl create secret generic bucket --from-literal=AWS_REGION=... --from-literal=AWS_ACCESS_KEY_ID=... \
#   --from-literal=AWS_SECRET_ACCESS_KEY=...
envSecretName: bucket
# kubectl create secret generic keys --from-file=keys.json
secretName: keys

storage:
  persistent: false
  # The pod is evicted beyond it. It includes local-bytes, max-journal, archive-backlog and room for a merge.
  size: 16Gi
