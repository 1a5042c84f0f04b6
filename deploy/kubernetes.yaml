# Generated from the Helm chart by "make chart UPDATE=1". See docs/operating/kubernetes.md.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sealmq
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: sealmq}
---
apiVersion: v1
kind: Service
metadata:
  name: sealmq
spec:
  # Clients and nodes connect to each node by name. No node is ready until it has reached another node.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: sealmq}
  ports:
    - {name: client, port: 7420}
    - {name: peer, port: 7421}
    - {name: operator, port: 7422}
---
# One address for the contexts of clients. It leads to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: sealmq-clients
spec:
  selector: {app.kubernetes.io/name: sealmq}
  ports:
    - {name: client, port: 7420}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sealmq
spec:
  replicas: 3 # Change this only after sealmq node add or sealmq node rm.
  serviceName: sealmq
  podManagementPolicy: Parallel
  # A rolling update could stop a pod while another one is down. Use sealmq kubernetes roll.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: sealmq}
  template:
    metadata:
      labels: {app.kubernetes.io/name: sealmq}
    spec:
      terminationGracePeriodSeconds: 15
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        nodeAffinity: # Hosts with this label have the keys of the console or of the CAs.
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: sealmq/dedicated, operator: DoesNotExist}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: sealmq}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: sealmq}
      initContainers:
        # Installs the bundle, which has no data and so cannot make a node vote twice. A volume with data needs none.
        # Waits while the config check fails or the volume contains a file "hold", so that an operator can exec in.
        - name: files
          command:
            - sh
            - -c
            - |
              trap 'exit 1' TERM
              install_bundle() {
                if [ -f /run/sealmq/bundle ]; then sealmq node install /run/sealmq/bundle --dir node; return; fi
                echo "this pod has no bundle: run sealmq kubernetes secrets, and delete the pod if it waits"
                return 1
              }
              if [ -d node ]; then chmod -R go-rwx node; fi # Some volumes grant access to fsGroup at every mount.
              case " $HOLD " in *" $SEALMQ_NODE "*) echo "the variable HOLD names this pod" >>hold ;; esac
              until [ ! -e hold ] && { install_bundle || [ -d node/data ]; } &&
                sealmq config check node/config.toml && [ ! -e hold ]; do
                if [ -e hold ]; then echo "waiting until the file hold is removed"; cat hold; fi
                sleep 5
              done
          image: sealmq
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: # The memory is twice limits.memory, 256 MiB, and 60 kB for each connection.
            requests: {cpu: 500m, memory: 1684Mi}
            limits: {memory: 1684Mi}
          env:
            - name: SEALMQ_NODE
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: SEALMQ_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: SEALMQ_ROOT_KEY, value: "file:/run/sealmq/root.key"}
            - {name: SEALMQ_OPERATOR_LISTEN, value: ":7422"}
          volumeMounts: # With subPathExpr, a pod sees only its own keys.
            - {name: node, mountPath: /var/lib/sealmq}
            - {name: root-keys, mountPath: /run/sealmq/root.key, subPathExpr: $(SEALMQ_NODE), readOnly: true}
            - {name: bundles, mountPath: /run/sealmq/bundle, subPathExpr: $(SEALMQ_NODE), readOnly: true}
      containers:
        - name: sealmq
          args: [server, --config, node/config.toml, --hold-file, hold]
          image: sealmq
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: # The memory is twice limits.memory, 256 MiB, and 60 kB for each connection.
            requests: {cpu: 500m, memory: 1684Mi}
            limits: {memory: 1684Mi}
          env:
            - name: SEALMQ_NODE
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: SEALMQ_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: SEALMQ_ROOT_KEY, value: "file:/run/sealmq/root.key"}
            - {name: SEALMQ_OPERATOR_LISTEN, value: ":7422"}
          envFrom: # These are the credentials for writing backups. The node also starts without them.
            - secretRef: {name: sealmq-node-store, optional: true}
          volumeMounts:
            - {name: node, mountPath: /var/lib/sealmq}
            - {name: root-keys, mountPath: /run/sealmq/root.key, subPathExpr: $(SEALMQ_NODE), readOnly: true}
          ports:
            - {name: client, containerPort: 7420}
            - {name: peer, containerPort: 7421}
            - {name: operator, containerPort: 7422}
          # Health checks without a client certificate are accepted only from inside the pod.
          startupProbe: # A node without data waits for sealmq cluster start or for another node, however long.
            exec:
              command: [curl, -fsSk, "https://127.0.0.1:7422/livez"]
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            exec:
              command: [curl, -fsSk, "https://127.0.0.1:7422/livez"]
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # The disruption budget counts ready pods, so a node that still copies data is not ready.
            exec:
              command: [curl, -fsSk, "https://127.0.0.1:7422/readyz?for=connections&copies=complete"]
            timeoutSeconds: 5
      # Do not add a volume for a backup share: a pod cannot start while one of its volumes cannot be mounted.
      volumes:
        - name: root-keys
          secret: {secretName: sealmq-root-keys, defaultMode: 0440}
        - name: bundles
          secret: {secretName: sealmq-bundles, defaultMode: 0440, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: node
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
