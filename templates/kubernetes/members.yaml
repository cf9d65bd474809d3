# The hosts of the cluster.
apiVersion: v1
kind: Service
metadata:
  name: openaurora
spec:
  # Names of single pods. They must resolve before the pods are ready, because the pods become ready together.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/component: member }
  ports:
    - { name: postgresql, port: 5432 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: openaurora
spec:
  serviceName: openaurora
  replicas: 3
  # A cluster is made only when all pods answer, and later a quorum must start together.
  podManagementPolicy: Parallel
  # update.sh replaces the pods. A rolling update would delete one while another is down, and so stop all commits.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector:
    matchLabels: { app.kubernetes.io/component: member }
  template:
    metadata:
      labels: { app.kubernetes.io/component: member }
    spec:
      # The primary's pod hands over, and each drains its gateway, before it stops.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      # The variables of another service could be taken for settings, such as AURORA_PORT.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Two pods on one machine would be lost together, and the quorum with them. Remove this for a trial on one machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/component: member }
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: { app.kubernetes.io/component: member }
      containers:
        - name: member
          image: openaurora
          # With the tag "latest" the default is Always, which ignores an image that was loaded into the nodes.
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: { name: openaurora }
            - secretRef: { name: openaurora }
          env:
            - { name: AURORA_PEERS, value: "openaurora-0.openaurora,openaurora-1.openaurora,openaurora-2.openaurora" }
            - { name: AURORA_CACHE_DIR, value: /cache }
            - { name: AURORA_COMPUTE_METRICS_PORT, value: "9188" }
            - { name: AURORA_STORAGE_METRICS_PORT, value: "9189" }
            # 10 GiB, half of the volume's sizeLimit, beyond which the pod is evicted: free space does not show that limit.
            # The other half is for WAL, temporary files and unlogged tables.
            - { name: AURORA_COMPUTE_SETTINGS, value: '{"cacheBytes": 10737418240}' }
          ports:
            - { name: write, containerPort: 6432 }
            - { name: read, containerPort: 6433 }
            # Also the gateway's metrics.
            - { name: health, containerPort: 6480 }
            - { name: compute-metrics, containerPort: 9188 }
            - { name: storage-metrics, containerPort: 9189 }
          # /live also answers while the pod waits for its peers, or gets its copy of the data.
          startupProbe: { httpGet: { path: /live, port: health }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60 }
          livenessProbe: { httpGet: { path: /live, port: health }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          # The disruption budget counts ready pods.
          readinessProbe: { httpGet: { path: /ready, port: health }, periodSeconds: 5, timeoutSeconds: 5 }
          resources:
            requests: { cpu: "1", memory: 4Gi }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: cache, mountPath: /cache }
            - { name: tls, mountPath: /tls, readOnly: true }
            - { name: shm, mountPath: /dev/shm }
      volumes:
        - name: cache
          emptyDir: { sizeLimit: 20Gi }
        - name: tls
          secret: { secretName: openaurora-tls, optional: true, defaultMode: 0440 }
        - name: shm
          emptyDir: { medium: Memory, sizeLimit: 512Mi }
  # Never give one pod a volume from a snapshot: it would forget commits. An empty one is safe.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
---
# Two of the three storage nodes must run, so at most one is evicted at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: openaurora
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/component: member }
