#!/bin/sh
# Replaces the pods that do not have the StatefulSet's present settings. Run it after "kubectl apply".
#   sh update.sh [KUBECTL'S OPTIONS, such as -n NAMESPACE]
# It evicts them, so the disruption budget lets a pod go only while both others are ready. The StatefulSet's own rolling
# update does not ask the budget, and would delete a pod while another is down. The script can be interrupted and repeated.
set -eu
deadline=$(($(date +%s) + ${UPDATE_TIMEOUT:-3600}))
fields='{.metadata.namespace} {.metadata.generation} {.spec.replicas} {.status.observedGeneration} {.status.updateRevision} {.status.readyReplicas}'
members=app.kubernetes.io/name=openaurora,app.kubernetes.io/component=member
# A pod's successor has the same name, and may be there by the time of the request.
eviction='{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%s"}, "deleteOptions": {"preconditions": {"uid": "%s"}}}'
said=

while [ "$(date +%s)" -lt "$deadline" ]; do
  state=$(kubectl "$@" get statefulset openaurora -o "jsonpath=$fields")
  read -r namespace generation replicas observed revision ready <<END
$state
END
  if [ "$observed" = "$generation" ]; then
    old=$(kubectl "$@" get pods -l "$members,controller-revision-hash!=$revision" \
      -o 'jsonpath={range .items[*]}{.metadata.name}:{.metadata.uid} {end}')
    new=$(kubectl "$@" get pods -l "$members,controller-revision-hash=$revision" \
      -o 'jsonpath={range .items[*]}{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp}{"\n"}{end}')
    if [ -z "$old" ] && [ "$(echo "$new" | grep -cx True)" = "$replicas" ]; then
      echo "all $replicas pods are up to date and ready"
      exit 0
    fi
    names=$(echo "$old" | sed 's/:[^ ]*//g; s/ $//')
    line="${ready:-0} of $replicas pods are ready; to be replaced: ${names:-none}"
    [ "$line" = "$said" ] || echo "$line"
    said=$line
    for pod in $old; do
      name=${pod%:*}
      answer=$(printf "$eviction" "$name" "${pod#*:}" |
        kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$name/eviction" -f - 2>&1) ||
        case $answer in
          *TooManyRequests* | *NotFound* | *Conflict*) ;;
          *) echo "update.sh: could not evict $name: $answer" >&2 && exit 1 ;;
        esac
    done
  fi
  sleep 2
done
echo "update.sh: the update is not finished: $said. \"kubectl describe pod\" shows why a pod is not ready." >&2
exit 1
