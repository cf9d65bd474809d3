# A cluster in Kubernetes: three pods, each with a storage node on a volume, a compute whose disk is a cache, and a gateway.
#   kubectl create secret generic openaurora-password --from-literal=password=...    the superuser's, which clients need
#   kubectl apply -k templates/kubernetes      the first pod makes the cluster
#   sh templates/kubernetes/invite.sh          lets the others in, one after the other
# Clients connect to the services openaurora-rw (the primary, wherever it is) and openaurora-ro (replicas), port 5432.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - members.yaml
  - gateways.yaml
labels:
  - pairs: { app.kubernetes.io/name: openaurora }
    includeSelectors: true
images:
  # Built with templates/container/Dockerfile; no public registry has it. Either load it into the nodes
  # ("kind load docker-image openaurora", "minikube image load openaurora"), or push it to your registry and name it here,
  # with a new tag for each release.
  - name: openaurora
    newName: openaurora
    newTag: latest
