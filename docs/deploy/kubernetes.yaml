# Three nodes of a Balsa cluster in the namespace "default"; see ../deploy.md.
apiVersion: v1
kind: Service
metadata:
  name: balsa
  labels: { app: balsa }
spec:
  # Give each pod a DNS name even before it is ready, because the nodes must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: balsa }
  ports:
    - { name: balsa, port: 7001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: balsa
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: balsa }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
spec:
  serviceName: balsa
  replicas: 3
  # Bootstrapping the cluster requires all nodes, so a pod must not wait for the previous one to be ready.
  podManagementPolicy: Parallel
  # A RollingUpdate ignores the disruption budget, and would stop a pod while another one is unready. Use rollout.sh.
  # The null lets this file be applied to a StatefulSet that had a RollingUpdate.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector:
    matchLabels: { app: balsa }
  template:
    metadata:
      labels: { app: balsa }
    spec:
      # Otherwise a Service called "balsa" may set BALSA_PORT, which the node would interpret as a flag.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1993
        runAsGroup: 1993
        fsGroup: 1993
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: balsa }
      containers:
        - name: balsa
          # Set this to the image that you pushed. A name without a registry would pull an unrelated image from Docker Hub.
          image: registry.example.com/balsa:0.17.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          # The memory limit determines the store's quota: 832 MiB for 2 GiB; see ../memory.md. A CPU limit would delay heartbeats.
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          env:
            - name: BALSA_ID
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            # If pods have IPv6 addresses, write [::] instead of 0.0.0.0, here and in BALSA_HTTP.
            - { name: BALSA_LISTEN, value: "0.0.0.0:7001" }
            - name: BALSA_PEERS
              value: >-
                balsa-0=balsa-0.balsa.default.svc:7001,balsa-1=balsa-1.balsa.default.svc:7001,balsa-2=balsa-2.balsa.default.svc:7001
            # For commands such as: kubectl exec balsa-0 -- balsa status
            - name: BALSA_SERVERS
              value: balsa-0.balsa.default.svc:7001,balsa-1.balsa.default.svc:7001,balsa-2.balsa.default.svc:7001
            - { name: BALSA_HTTP, value: "0.0.0.0:7080" }
            - { name: BALSA_TLS_CERT, value: /tls/tls.crt }
            - { name: BALSA_TLS_KEY, value: /tls/tls.key }
            - { name: BALSA_TLS_CA, value: /tls/ca.crt }
          ports:
            - { name: balsa, containerPort: 7001 }
            - { name: health, containerPort: 7080 }
          readinessProbe:
            httpGet: { path: /readyz, port: health }
          livenessProbe:
            httpGet: { path: /livez, port: health }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: balsa-tls, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
