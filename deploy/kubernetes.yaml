# A libring cluster of three members. See docs/guide/deployment.md.
# It needs the image of deploy/Containerfile, and a Secret `ring` with the key `secret`.

apiVersion: v1
kind: Service
metadata:
  name: ring
  labels: {app.kubernetes.io/name: ring}
spec:
  clusterIP: None
  # A member becomes ready only after it has reached the others by their names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ring}
  ports:
    - {name: ring, port: 4701, protocol: TCP}
    - {name: gossip, port: 4701, protocol: UDP}
    - {name: metrics, port: 9701, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ring
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ring}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ring
spec:
  serviceName: ring
  # Change this number here, and lower it by one at a time: see the guide.
  replicas: 3
  # The initial members wait for each other. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: ring}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ring}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        # Two members on one machine would fail together. Remove this rule for a trial on one node.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: ring}
      containers:
        - name: ring
          image: registry.example.com/ring:0.8.0
          args: ["serve", "--json"]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: RING_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: RING_SECRET
              valueFrom: {secretKeyRef: {name: ring, key: secret}}
            # This key exists only while the secret is being rotated.
            - name: RING_ACCEPT_SECRET
              valueFrom: {secretKeyRef: {name: ring, key: accept-secret, optional: true}}
            # DNS caches keep the old address of a replaced pod for longer than a lease lasts.
            - name: RING_ADVERTISE
              value: $(POD_IP):4701
            # Leave the next two variables unchanged when you add replicas. New members join through
            # the first three pods.
            - name: RING_EXPECT
              value: "3"
            - name: RING_JOIN
              value: ring-0.ring:4701,ring-1.ring:4701,ring-2.ring:4701
          ports:
            - {name: ring, containerPort: 4701, protocol: TCP}
            - {name: gossip, containerPort: 4701, protocol: UDP}
            - {name: metrics, containerPort: 9701, protocol: TCP}
          # Allows 10 minutes for the recovery of the WAL.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ring}
            # For `ring fsck` and `ring recover`.
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
