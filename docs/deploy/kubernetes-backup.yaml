# Saves a backup of the cluster in kubernetes.yaml every six hours, and keeps the newest 14; see ../deploy.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: balsa-backups
spec:
  # Add a storageClassName whose volumes survive the loss of the nodes' disks.
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: balsa-backup
spec:
  schedule: "0 */6 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
      # The pod has no label "app: balsa", because the disruption budget would count it as a node.
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1993
            runAsGroup: 1993
            fsGroup: 1993
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: registry.example.com/balsa:0.17.0
              workingDir: /backups
              command:
                - sh
                - -ec
                - |
                    rm -f balsa-*.tmp
                    balsa snapshot save "balsa-$(date -u +%Y-%m-%dT%H-%M-%SZ)"
                    ls -r balsa-*Z | tail -n +15 | xargs rm -f
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
              resources:
                requests: { cpu: 100m, memory: 384Mi }
              env:
                - name: BALSA_SERVERS
                  value: balsa-0.balsa.default.svc:7001,balsa-1.balsa.default.svc:7001,balsa-2.balsa.default.svc:7001
                - { name: BALSA_TLS_CERT, value: /tls/tls.crt }
                - { name: BALSA_TLS_KEY, value: /tls/tls.key }
                - { name: BALSA_TLS_CA, value: /tls/ca.crt }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tls, mountPath: /tls, readOnly: true }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: balsa-backups }
            - name: tls
              secret: { secretName: balsa-tls, defaultMode: 0440 }
