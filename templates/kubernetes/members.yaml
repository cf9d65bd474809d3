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
  # After all pods are lost, a quorum must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/component: member }
  template:
    metadata:
      labels: { app.kubernetes.io/component: member }
    spec:
      terminationGracePeriodSeconds: 120
      securityContext: { runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/component: member }
      containers:
        - name: member
          image: openaurora
          # With the tag "latest" the default is Always, which ignores an image that was loaded into the nodes.
          imagePullPolicy: IfNotPresent
          env:
            - name: MEMBER_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: MEMBER_HOST, value: $(MEMBER_NAME).openaurora }
            - { name: MEMBER_FIRST, value: openaurora-0 }
            - { name: MEMBER_PASSWORD, value: /password/password }
            - { name: MEMBER_TOKENS, value: /tokens }
            - { name: MEMBER_CACHE, value: /cache }
            # 10 GiB, half of the volume's sizeLimit, beyond which the pod is evicted: free space does not show that limit.
            # The other half is for WAL, temporary files and unlogged tables.
            - { name: AURORA_COMPUTE_SETTINGS, value: '{"cacheBytes": 10737418240}' }
          ports:
            - { name: write, containerPort: 6432 }
            - { name: read, containerPort: 6433 }
            - { name: health, containerPort: 6480 }
          # /live checks only the gateway: it accepts clients even while there is no primary, and lets them wait.
          startupProbe: { httpGet: { path: /live, port: health }, periodSeconds: 5, failureThreshold: 720 }
          # /ready also asks whether this pod's storage node votes and has caught up: the disruption budget and rolling
          # updates count ready pods.
          readinessProbe: { httpGet: { path: /ready, port: health }, periodSeconds: 5 }
          livenessProbe: { httpGet: { path: /live, port: health }, periodSeconds: 10, failureThreshold: 6 }
          resources:
            requests: { cpu: "1", memory: 4Gi }
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: cache, mountPath: /cache }
            - { name: tokens, mountPath: /tokens }
            - { name: password, mountPath: /password }
            - { name: shm, mountPath: /dev/shm }
      volumes:
        - name: cache
          emptyDir: { sizeLimit: 20Gi }
        - name: tokens
          secret: { secretName: openaurora-tokens, optional: true }
        - name: password
          secret: { secretName: openaurora-password }
        - name: shm
          emptyDir: { medium: Memory, sizeLimit: 256Mi }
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
