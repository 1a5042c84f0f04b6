# An application with its sidecar, for Kubernetes 1.29 or later. docs/operating/sidecar.md explains how to create the
# Secrets. Replace the container "app" with your own.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: shop}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shop}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40 # 30 for the application, and then 10 for the sidecar
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: sealmq
          image: sealmq
          imagePullPolicy: IfNotPresent
          restartPolicy: Always # starts before the application, and stops after it
          args:
            - --context=/etc/sealmq-identity/credentials
            - sidecar
            - --token-file=/etc/sealmq-token/token
            - --probe-listen=:7481
            - --grace=2s
          env:
            - name: SEALMQ_SIDECAR_SQS_URL_TOKEN
              valueFrom:
                secretKeyRef: {name: shop-sealmq-token, key: url-token, optional: true}
          ports:
            - {name: probes, containerPort: 7481}
          # A readiness probe would take every pod of the application out of service while the cluster is down.
          startupProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: probes}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: identity, mountPath: /etc/sealmq-identity, readOnly: true}
            - {name: token, mountPath: /etc/sealmq-token, readOnly: true}
      containers:
        - name: app
          image: shop
          env:
            - {name: SIDECAR_URL, value: "http://127.0.0.1:7480"}
            - {name: SIDECAR_TOKEN_FILE, value: /etc/sealmq-token/token}
            # These two lead SQS clients to the sidecar. Remove them if the application must reach Amazon SQS.
            - name: SQS_URL_TOKEN
              valueFrom:
                secretKeyRef: {name: shop-sealmq-token, key: url-token, optional: true}
            - {name: AWS_ENDPOINT_URL_SQS, value: "http://127.0.0.1:7480/sqs-token/$(SQS_URL_TOKEN)"}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts: # the application gets the token, but never the identity
            - {name: token, mountPath: /etc/sealmq-token, readOnly: true}
      volumes:
        - name: identity
          secret:
            secretName: shop-sealmq-identity
            defaultMode: 0440
        - name: token
          secret:
            secretName: shop-sealmq-token
            defaultMode: 0440
