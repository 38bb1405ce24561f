apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weir
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: weir }
  updateStrategy:
    # Up to three nodes run an etcd member, of which only one may be away.
    rollingUpdate: { maxUnavailable: {{ if .Values.cleanup }}100%{{ else }}1{{ end }} }
  minReadySeconds: 5
  template:
    metadata:
      labels: { app.kubernetes.io/name: weir }
    spec:
      serviceAccountName: weir-node
      hostNetwork: true
      hostPID: true
      priorityClassName: system-node-critical
      tolerations: [{ operator: Exists }]
      nodeSelector: {{ toJson .Values.nodeSelector }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: weir
          image: {{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - kubernetes
            - pod
            - --node-name=$(NODE_NAME)
            - --address=$(NODE_ADDRESS)
            - --secret=weir-cluster
            {{- range .Values.subnets }}
            - {{ printf "--subnet=%s" . | quote }}
            {{- end }}
            {{- range $flag, $value := dict "server" .Values.apiServer "bin-dir" .Values.cni.binDir "conf-dir" .Values.cni.confDir }}
            {{- if $value }}
            - {{ printf "--%s=%s" $flag $value | quote }}
            {{- end }}
            {{- end }}
            {{- if .Values.cleanup }}
            - --cleanup
            {{- end }}
            - --
            {{- range $name, $value := .Values.settings }}
            {{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ end }}
            {{- /* Helm reads on and off as booleans */}}
            {{- if and (kindIs "bool" $value) (ne $name "no-mdns") }}{{ $value = ternary "on" "off" $value }}{{ end }}
            {{- if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
            - {{ printf "--%s=%s" $name $value | replace "$" "$$" | quote }}
            {{- end }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: NODE_ADDRESS, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
          securityContext: { privileged: true }
          terminationMessagePolicy: FallbackToLogsOnError
          readinessProbe:
            exec: { command: [test, -e, /tmp/ready] }
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: { cpu: 50m, memory: 250Mi }
          volumeMounts:
            - { name: opt, mountPath: /host/opt }
            - { name: run, mountPath: /run/weir }
      volumes:
        - { name: opt, hostPath: { path: /opt } }
        - { name: run, hostPath: { path: /run/weir, type: DirectoryOrCreate } }
