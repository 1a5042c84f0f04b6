# The relay of an application's outbox. docs/reference/outbox.md explains how to create the Secret.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-outbox
spec:
  replicas: 2 # One works, and the other takes over.
  selector:
    matchLabels: {app.kubernetes.io/name: shop-outbox}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shop-outbox}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: relay
          image: sealmq
          imagePullPolicy: IfNotPresent
          args:
            - --context=/etc/sealmq-identity/credentials
            - outbox
            - relay
            - --probe-listen=:7482
          env:
            - name: SEALMQ_DATABASE
              valueFrom:
                secretKeyRef: {name: shop-outbox, key: database}
          ports:
            - {name: probes, containerPort: 7482}
          livenessProbe:
            httpGet: {path: /livez, port: probes}
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: identity, mountPath: /etc/sealmq-identity, readOnly: true}
      volumes:
        - name: identity
          secret:
            secretName: shop-outbox
            items: [{key: credentials, path: credentials}]
            defaultMode: 0440
