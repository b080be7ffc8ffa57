#!/bin/sh
# Replaces the outdated pods of kubernetes.yaml, one at a time; see ../deploy.md. Usage: sh rollout.sh [NAMESPACE]
# It evicts them, so the disruption budget refuses to stop a pod while another one is unready.
set -eu
namespace=${1:-default}
kube() { kubectl --namespace "$namespace" "$@"; }
field() { kube get statefulset/balsa --output "jsonpath={$1}"; }

while :; do
  kube wait statefulset/balsa --for "jsonpath={.status.observedGeneration}=$(field .metadata.generation)" >/dev/null
  revision=$(field .status.updateRevision)
  pods=$(kube get pods --selector "app=balsa,controller-revision-hash!=$revision" --output 'jsonpath={.items[*].metadata.name}')
  ready=$(field .status.readyReplicas)
  if [ -z "$pods" ] && [ "${ready:-0}" = "$(field .spec.replicas)" ]; then break; fi
  for pod in $pods; do
    if printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$pod" |
      kube create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - >/dev/null; then
      echo "Evicted $pod"
      break
    fi
  done
  sleep 5
done
