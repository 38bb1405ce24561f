{{- if include "weir.enabled" . }}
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
      labels: {{ merge (dict "app.kubernetes.io/name" "weir") (.Values.podLabels | default dict) | toJson }}
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      serviceAccountName: weir-node
      hostNetwork: true
      hostPID: true
      {{- include "weir.placement" . | nindent 6 }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      containers:
        - name: weir
          image: {{ include "weir.image" . | quote }}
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
            {{- if and (kindIs "bool" $value) (not (has $name (list "no-mdns" "allow-unencrypted"))) }}{{ $value = ternary "on" "off" $value }}{{ end }}
            {{- if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
            - {{ printf "--%s=%s" $name $value | replace "$" "$$" | quote }}
            {{- end }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: NODE_ADDRESS, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
          securityContext: { privileged: true }
          terminationMessagePolicy: FallbackToLogsOnError
          readinessProbe:
            exec: { command: [sh, -c, 'test -e /tmp/ready || { cat /tmp/state; exit 1; }'] }
            periodSeconds: 5
            timeoutSeconds: 10
          resources: {{ include "weir.resources" . }}
          volumeMounts:
            - { name: opt, mountPath: /host/opt }
            - { name: run, mountPath: /run/weir }
      volumes:
        - { name: opt, hostPath: { path: /opt } }
        - { name: run, hostPath: { path: /run/weir, type: DirectoryOrCreate } }
{{- end }}
