# Routine jobs for backups. docs/operating/install.md explains how to create their Secrets.
# The nodes' pods must not use these Secrets.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: sealmq-verify
spec:
  schedule: "0 2 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 72000 # fails a hung run, so that it does not block the next one
      template:
        metadata:
          labels: {app.kubernetes.io/name: sealmq-verify}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          affinity:
            podAntiAffinity: # not "required": a node could then not start on a host that runs this job
              preferredDuringSchedulingIgnoredDuringExecution:
                - weight: 100
                  podAffinityTerm:
                    topologyKey: kubernetes.io/hostname
                    labelSelector:
                      matchLabels: {app.kubernetes.io/name: sealmq}
          containers:
            - name: verify
              image: sealmq
              imagePullPolicy: IfNotPresent
              args: [--context, /etc/sealmq-verify/context.toml, backup, verify]
              envFrom:
                - secretRef: {name: sealmq-verify-store}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 1Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: identity, mountPath: /etc/sealmq-verify, readOnly: true}
          volumes:
            - name: identity
              secret:
                secretName: sealmq-verify-identity
                defaultMode: 0440
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: sealmq-prune
spec:
  schedule: "0 5,17 * * *" # secrets expire after 6 days, and must be gone after 7
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 36000 # fails a hung run, so that it does not block the next one
      template:
        metadata:
          labels: {app.kubernetes.io/name: sealmq-prune}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          affinity:
            podAntiAffinity: # not "required": a node could then not start on a host that runs this job
              preferredDuringSchedulingIgnoredDuringExecution:
                - weight: 100
                  podAffinityTerm:
                    topologyKey: kubernetes.io/hostname
                    labelSelector:
                      matchLabels: {app.kubernetes.io/name: sealmq}
          containers:
            - name: prune
              image: sealmq
              imagePullPolicy: IfNotPresent
              args: [backup, prune, --yes, --from, $(DESTINATION), --signer, $(SIGNER)]
              envFrom:
                - secretRef: {name: sealmq-prune-store}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 1Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
