{{- if .Values.renewal.enabled }}
{{- $renewal := .Values.renewal }}
{{- if has $renewal.namespace (list "" "default" .Release.Namespace) }}
  {{- fail "renewal.namespace must be a namespace of its own: whoever can create pods there can read the CAs' keys" }}
{{- end -}}
{{- $workload := dict "name" "sealmq-renew" "values" (dig "workloads" "renewal" dict $.Values.AsMap) "own" $.Values.serviceAccounts -}}
{{- $_ := set $workload "namespace" $renewal.namespace -}}
{{ include "sealmq.serviceAccount" $workload -}}
apiVersion: v1
kind: PersistentVolume
metadata:
  name: sealmq-ca-{{ .Release.Namespace }}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {name: sealmq-ca, namespace: {{ quote $renewal.namespace -}} }
  local:
    path: {{ required "renewal.path must name the directory from sealmq init" $renewal.path | quote }}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions:
            - key: kubernetes.io/hostname
              operator: In
              values: [{{ required "renewal.host must name the host that has the CAs" $renewal.host | quote }}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: sealmq-ca
  namespace: {{ quote $renewal.namespace }}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: ""
  volumeName: sealmq-ca-{{ .Release.Namespace }}
  resources:
    requests: {storage: 1Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: sealmq-renew
  namespace: {{ quote $renewal.namespace }}
spec:
  schedule: {{ quote $renewal.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 3600
      template:
        {{- include "sealmq.podIdentity" $workload | nindent 8 }}
          restartPolicy: Never
          {{- include "sealmq.dedicatedHost" "ca" | nindent 10 }}
          # There is no fsGroup, because it would make the keys readable for the group.
          {{- include "sealmq.pod" . | nindent 10 }}
          containers:
            - name: renew
              {{- include "sealmq.container" . | nindent 14 }}
              {{- include "sealmq.jobResources" "1Gi" | nindent 14 }}
              args: [renew, --ca, /var/lib/sealmq/ca]
              volumeMounts:
                - {name: cluster, mountPath: /var/lib/sealmq}
          volumes:
            - name: cluster
              persistentVolumeClaim: {claimName: sealmq-ca}
{{- end }}
