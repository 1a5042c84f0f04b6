{{- if .Values.console.enabled }}
{{- $console := .Values.console }}
{{- $scheme := empty $console.tlsSecret | ternary "HTTP" "HTTPS" }}
{{- if and (not $console.tlsSecret) (or (ne $console.serviceType "ClusterIP") (not $console.from)) }}
  {{- fail "without console.tlsSecret, set console.serviceType to ClusterIP and name your Ingress in console.from" }}
{{- end -}}
{{- $workload := dict "name" "sealmq-web" "values" (dig "workloads" "console" dict $.Values.AsMap) "own" $.Values.serviceAccounts -}}
{{ include "sealmq.serviceAccount" $workload -}}
apiVersion: v1
kind: Service
metadata:
  name: sealmq-web
spec:
  type: {{ $console.serviceType }}
  {{- if eq $console.serviceType "LoadBalancer" }}
  externalTrafficPolicy: Local # This keeps the browser's address.
  loadBalancerSourceRanges: {{ toJson $console.sourceRanges }}
  {{- end }}
  selector: {app.kubernetes.io/name: sealmq-web}
  ports:
    - {name: {{ lower $scheme }}, port: {{ eq $scheme "HTTPS" | ternary 443 80 }}, targetPort: {{ lower $scheme -}} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: sealmq-web
spec:
  # Sessions are in the memory of one process.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: sealmq-web}
  template:
    {{- include "sealmq.podIdentity" $workload | nindent 4 }}
      # The host of a node must not receive the issuer's key.
      {{- include "sealmq.dedicatedHost" "console" | nindent 6 }}
      {{- include "sealmq.pod" . | nindent 6 }}
        fsGroup: 65532
      containers:
        - name: sealmq-web
          {{- include "sealmq.container" . | nindent 10 }}
          command: [sealmq-web, --config, /etc/sealmq-web/web.toml]
          ports:
            - {name: {{ lower $scheme }}, containerPort: 8443}
          # The probe does not depend on the cluster, so the console stays reachable during an outage.
          startupProbe:
            httpGet: {path: /livez, port: {{ lower $scheme }}, scheme: {{ $scheme -}} }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: {{ lower $scheme }}, scheme: {{ $scheme -}} }
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 384Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: files, mountPath: /etc/sealmq-web, readOnly: true}
            - {name: tmp, mountPath: /tmp} # Coraza does not start without it, but stores nothing there.
      volumes:
        - name: files
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: sealmq-web}
              {{- with $console.tlsSecret }}
              - secret: {name: {{ quote . -}} }
              {{- end }}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- end }}
