{{- if .Values.backups.enabled }}
{{- range $job := list "verify" "prune" }}
{{- $workload := dict "name" (print "sealmq-" $job) "values" (dig "workloads" $job dict $.Values.AsMap) "own" $.Values.serviceAccounts }}
---
{{ include "sealmq.serviceAccount" $workload -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: sealmq-{{ $job }}
spec:
  schedule: {{ get $.Values.backups (print $job "Schedule") | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A hung run fails, so that it does not block the next one.
      activeDeadlineSeconds: {{ eq $job "verify" | ternary 72000 36000 }}
      template:
        {{- include "sealmq.podIdentity" $workload | nindent 8 }}
          restartPolicy: Never
          {{- include "sealmq.pod" $ | nindent 10 }}
            fsGroup: 65532
          {{- include "sealmq.sharedHost" $.Values.backups | nindent 10 }}
            podAntiAffinity: # If it were required, a node could not start on a host that runs this job.
              preferredDuringSchedulingIgnoredDuringExecution:
                - weight: 100
                  podAffinityTerm:
                    topologyKey: kubernetes.io/hostname
                    labelSelector:
                      matchLabels: {app.kubernetes.io/name: sealmq}
          containers:
            - name: {{ $job }}
              {{- include "sealmq.container" $ | nindent 14 }}
              {{- include "sealmq.jobResources" (default "1Gi" $.Values.backups.memory) | nindent 14 }}
              envFrom:
                - secretRef: {name: sealmq-{{ $job }}-store}
          {{- if eq $job "prune" }}
              args: [backup, prune, --yes, --from, $(DESTINATION), --signer, $(SIGNER)
                {{- range $.Values.backups.pruneOptions }}, {{ quote . }}{{ end }}]
            {{- if $.Values.storeCA }}
              volumeMounts: {{- include "sealmq.storeCAMount" $ | nindent 16 }}
          volumes: {{- include "sealmq.storeCAVolume" $ | nindent 12 }}
            {{- end }}
          {{- else }}
              args: [--context, /etc/sealmq-verify/context.toml, backup, verify]
              volumeMounts:
                - {name: identity, mountPath: /etc/sealmq-verify, readOnly: true}
                {{- if $.Values.storeCA }}{{ include "sealmq.storeCAMount" $ | nindent 16 }}{{ end }}
          volumes:
            - name: identity
              secret: {secretName: sealmq-verify-identity, defaultMode: 0440}
            {{- if $.Values.storeCA }}{{ include "sealmq.storeCAVolume" $ | nindent 12 }}{{ end }}
          {{- end }}
{{- end }}
{{- end }}
