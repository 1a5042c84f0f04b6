{{/* The fields that all pods share. It ends inside securityContext, so that a pod can add fsGroup. */}}
{{- define "sealmq.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* The service account of a workload, given its name, its values, serviceAccounts and optionally its namespace. */}}
{{- define "sealmq.serviceAccount" -}}
{{- if and (not .values.serviceAccount) (or .own .values.serviceAccountAnnotations) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  {{- with .values.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
---
{{ else if .values.serviceAccountAnnotations }}
  {{- fail (print "serviceAccountAnnotations cannot change the existing account " .values.serviceAccount) }}
{{- end }}
{{- end }}

{{/* The beginning of a workload's pod template, given the same. It ends inside spec. */}}
{{- define "sealmq.podIdentity" -}}
metadata:
  labels: {app.kubernetes.io/name: {{ .name }}
    {{- range $name, $value := .values.podLabels }}, {{ quote $name }}: {{ quote $value }}{{ end -}} }
  {{- with .values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if or .own .values.serviceAccount .values.serviceAccountAnnotations }}
  serviceAccountName: {{ .values.serviceAccount | default .name | quote }}
  {{- end }}
{{- end }}

{{/* The mount and the volume of the store's CA. It is optional, because a node must start without backups. */}}
{{- define "sealmq.storeCAMount" -}}
- {name: store-ca, mountPath: /etc/sealmq-store, readOnly: true}
{{- end }}
{{- define "sealmq.storeCAVolume" -}}
- name: store-ca
  configMap: {name: sealmq-store-ca, optional: true}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "sealmq.container" -}}
image: {{ .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The hosts of nodes or backup jobs, given their values. It ends inside affinity. */}}
{{- define "sealmq.sharedHost" -}}
{{- with .nodeSelector -}}
nodeSelector: {{ toJson . }}
{{ end -}}
{{- with .tolerations -}}
tolerations: {{ toJson . }}
{{ end -}}
affinity:
  nodeAffinity: # Hosts with this label have the keys of the console or of the CAs.
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions:
            - {key: sealmq/dedicated, operator: DoesNotExist}
{{- end }}

{{/* The host of a pod with keys that no node may get. With anti-affinity, it could take a restarting node's host. */}}
{{- define "sealmq.dedicatedHost" -}}
nodeSelector: {sealmq/dedicated: {{ . -}} }
tolerations:
  - {key: sealmq/dedicated, value: {{ . -}} }
{{- end }}

{{/* The resources of a job, given its memory limit. */}}
{{- define "sealmq.jobResources" -}}
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: {{ . -}} }
{{- end }}

{{/* The fields that both containers of a node share. It ends inside env. */}}
{{- define "sealmq.nodeContainer" -}}
{{- $nodes := .Values.nodes -}}
{{- $memory := add (mul 2 $nodes.memoryMiB) 256 (div (add (mul $nodes.connections 60000) 1048575) 1048576) -}}
{{ include "sealmq.container" . }}
resources: # The memory is twice limits.memory, 256 MiB, and 60 kB for each connection.
  requests: {cpu: {{ $nodes.cpu }}, memory: {{ $memory }}Mi}
  limits: {memory: {{ $memory }}Mi}
env:
  - name: SEALMQ_NODE
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  {{- if $nodes.zones.fromPodLabel }}
  - name: SEALMQ_ZONE
    valueFrom:
      fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
  {{- end }}
  - {name: SEALMQ_ROOT_KEY, value: "file:/run/sealmq/root.key"}
  - {name: SEALMQ_OPERATOR_LISTEN, value: ":7422"}
  {{- /* The defaults are those of "sealmq init", and must not override the limits on an existing volume. */}}
  {{- if ne (int $nodes.memoryMiB) 256 }}
  - {name: SEALMQ_LIMITS_MEMORY, value: "{{ int $nodes.memoryMiB }}MiB"}
  {{- end }}
  {{- if ne (int $nodes.connections) 16000 }}
  - {name: SEALMQ_LIMITS_CONNECTIONS, value: "{{ int $nodes.connections }}"}
  {{- end }}
  {{- range $name, $value := $nodes.settings }}
  {{- /* Helm reads numbers as floats, and would print 4000000 as 4e+06. */}}
  {{- $text := kindIs "float64" $value | ternary (int64 $value) $value }}
  - {name: SEALMQ_{{ $name | replace "." "_" | upper }}, value: {{ quote $text -}} }
  {{- end }}
{{- end }}
