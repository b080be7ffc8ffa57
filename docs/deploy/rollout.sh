#!/bin/sh
# Replaces the outdated pods of kubernetes.yaml, one at a time; see ../kubernetes.md.
# It evicts them, so the disruption budget refuses to stop a pod while another one is unready.
# Usage: sh rollout.sh [NAMESPACE [SECONDS]]. It exits with 1 after SECONDS without progress.
set -eu
namespace=${1:-default}
timeout=${2:-600}
case $timeout in *[!0-9]*)
  echo "Cannot start the rollout: the limit is $timeout; give a number of seconds, such as 600" >&2
  exit 2
esac
kube() { kubectl --namespace "$namespace" "$@"; }
field() { kube get statefulset/balsa --output "jsonpath={$1}"; }

explain() {
  echo "Cannot finish the rollout: no progress for $waited s. Outdated pods: ${pods:-none}"
  kube get pods --selector app=balsa || :
  echo "Find out why a pod is unready: kubectl --namespace $namespace describe pod POD, and its logs."
  if [ -n "$pods" ]; then
    echo "While several pods are unready, the disruption budget refuses every eviction. If the applied file fixes them,"
    echo "replace each pod that is both outdated and unready: kubectl --namespace $namespace delete pod POD"
    echo "If a pod stays Terminating, its machine may be down: kubectl get nodes"
  fi
  echo "If the file is wrong, apply a corrected one. Then run this script again."
}

waited=0
previous=
while :; do
  kube wait statefulset/balsa --for "jsonpath={.status.observedGeneration}=$(field .metadata.generation)" >/dev/null
  revision=$(field .status.updateRevision)
  pods=$(kube get pods --selector "app=balsa,controller-revision-hash!=$revision" --output 'jsonpath={.items[*].metadata.name}')
  ready=$(field .status.readyReplicas)
  if [ -z "$pods" ] && [ "${ready:-0}" = "$(field .spec.replicas)" ]; then break; fi
  # An accepted eviction is no proof of progress: a pod that is stuck terminating accepts every one.
  if [ "$revision $pods" != "$previous" ]; then waited=0; fi
  previous="$revision $pods"
  for pod in $pods; do
    if printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$pod" |
      kube create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - >/dev/null; then
      echo "Evicted $pod"
      break
    fi
  done
  if [ "$waited" -ge "$timeout" ]; then
    explain >&2
    exit 1
  fi
  sleep 5
  waited=$((waited + 5))
done
