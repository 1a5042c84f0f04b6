{{- $workload := dict "name" "sealmq" "values" (dig "workloads" "nodes" dict $.Values.AsMap) "own" $.Values.serviceAccounts -}}
{{ include "sealmq.serviceAccount" $workload -}}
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
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sealmq
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: sealmq}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sealmq
spec:
  replicas: {{ int .Values.nodes.replicas }} # Change this only after sealmq node add or sealmq node rm.
  serviceName: sealmq
  podManagementPolicy: Parallel
  # A rolling update could stop a pod while another one is down. Use sealmq kubernetes roll.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: sealmq}
  template:
    {{- include "sealmq.podIdentity" $workload | nindent 4 }}
      terminationGracePeriodSeconds: 15
      {{- with .Values.nodes.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- include "sealmq.pod" . | nindent 6 }}
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
      {{- include "sealmq.sharedHost" .Values.nodes | nindent 6 }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: sealmq}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.nodes.zones.required }}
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
          {{- include "sealmq.nodeContainer" . | nindent 10 }}
            {{- with .Values.nodes.hold }}
            - {name: HOLD, value: "{{ join " " . }}"}
            {{- end }}
          volumeMounts: # With subPathExpr, a pod sees only its own keys.
            - {name: node, mountPath: /var/lib/sealmq}
            - {name: root-keys, mountPath: /run/sealmq/root.key, subPathExpr: $(SEALMQ_NODE), readOnly: true}
            - {name: bundles, mountPath: /run/sealmq/bundle, subPathExpr: $(SEALMQ_NODE), readOnly: true}
      containers:
        - name: sealmq
          args: [server, --config, node/config.toml, --hold-file, hold]
          {{- include "sealmq.nodeContainer" . | nindent 10 }}
          envFrom: # These are the credentials for writing backups. The node also starts without them.
            - secretRef: {name: sealmq-node-store, optional: true}
          volumeMounts:
            - {name: node, mountPath: /var/lib/sealmq}
            - {name: root-keys, mountPath: /run/sealmq/root.key, subPathExpr: $(SEALMQ_NODE), readOnly: true}
            {{- if $.Values.storeCA }}{{ include "sealmq.storeCAMount" $ | nindent 12 }}{{ end }}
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
        {{- if $.Values.storeCA }}{{ include "sealmq.storeCAVolume" $ | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: node
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.nodes.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.nodes.storage -}} }
