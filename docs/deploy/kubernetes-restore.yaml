# An idle pod with the backups and the volume of balsa-0, in which to restore a backup; see ../deploy.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-balsa-0
  labels: { app: balsa }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: v1
kind: Pod
metadata:
  name: balsa-restore
spec:
  enableServiceLinks: false
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 1993
    runAsGroup: 1993
    fsGroup: 1993
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: restore
      image: registry.example.com/balsa:0.17.0
      command: [sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      resources:
        requests: { cpu: 100m, memory: 2Gi }
      env:
        - { name: BALSA_ID, value: balsa-0 }
        - name: BALSA_PEERS
          value: >-
            balsa-0=balsa-0.balsa.default.svc:7001,balsa-1=balsa-1.balsa.default.svc:7001,balsa-2=balsa-2.balsa.default.svc:7001
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: backups, mountPath: /backups }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-balsa-0 }
    - name: backups
      persistentVolumeClaim: { claimName: balsa-backups }
