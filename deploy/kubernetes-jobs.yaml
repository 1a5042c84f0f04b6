# Generated from the Helm chart by "make chart UPDATE=1". See docs/operating/kubernetes.md.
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
      # A hung run fails, so that it does not block the next one.
      activeDeadlineSeconds: 72000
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
            seccompProfile: {type: RuntimeDefault}
            fsGroup: 65532
          affinity:
            nodeAffinity: # Hosts with this label have the keys of the console or of the CAs.
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                  - matchExpressions:
                      - {key: sealmq/dedicated, operator: DoesNotExist}
            podAntiAffinity: # If it were required, a node could not start on a host that runs this job.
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
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 1Gi}
              envFrom:
                - secretRef: {name: sealmq-verify-store}
              args: [--context, /etc/sealmq-verify/context.toml, backup, verify]
              volumeMounts:
                - {name: identity, mountPath: /etc/sealmq-verify, readOnly: true}
          volumes:
            - name: identity
              secret: {secretName: sealmq-verify-identity, defaultMode: 0440}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: sealmq-prune
spec:
  schedule: "0 5,17 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A hung run fails, so that it does not block the next one.
      activeDeadlineSeconds: 36000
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
            seccompProfile: {type: RuntimeDefault}
            fsGroup: 65532
          affinity:
            nodeAffinity: # Hosts with this label have the keys of the console or of the CAs.
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                  - matchExpressions:
                      - {key: sealmq/dedicated, operator: DoesNotExist}
            podAntiAffinity: # If it were required, a node could not start on a host that runs this job.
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
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 1Gi}
              envFrom:
                - secretRef: {name: sealmq-prune-store}
              args: [backup, prune, --yes, --from, $(DESTINATION), --signer, $(SIGNER)]
