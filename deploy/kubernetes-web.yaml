# Generated from the Helm chart by "make chart UPDATE=1". See docs/operating/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: sealmq-web
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # This keeps the browser's address.
  loadBalancerSourceRanges: ["10.0.0.0/8","172.16.0.0/12","192.168.0.0/16"]
  selector: {app.kubernetes.io/name: sealmq-web}
  ports:
    - {name: https, port: 443, targetPort: https}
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
    metadata:
      labels: {app.kubernetes.io/name: sealmq-web}
    spec:
      # The host of a node must not receive the issuer's key.
      nodeSelector: {sealmq/dedicated: console}
      tolerations:
        - {key: sealmq/dedicated, value: console}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 65532
      containers:
        - name: sealmq-web
          image: sealmq
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [sealmq-web, --config, /etc/sealmq-web/web.toml]
          ports:
            - {name: https, containerPort: 8443}
          # The probe does not depend on the cluster, so the console stays reachable during an outage.
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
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
              - secret: {name: "sealmq-web-tls"}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
