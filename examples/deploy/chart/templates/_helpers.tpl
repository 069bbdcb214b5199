{{- define "taskd.labels" -}}
app.kubernetes.io/name: taskd
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The metadata of an object in the release's namespace. The arguments are the root and the end of the name. */}}
{{- define "taskd.metadata" -}}
{{- $root := first . -}}
name: {{ print $root.Release.Name (last .) | quote }}
namespace: {{ quote $root.Release.Namespace }}
labels: {{- include "taskd.labels" $root | nindent 2 }}
{{- end }}

{{- define "taskd.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of all servers, with commas. */}}
{{- define "taskd.servers" -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}.{{ include "taskd.domain" $ }}:7400
{{- end }}
{{- end }}

{{/* The Secrets with tokens, as a JSON list of { namespace, name, rights }. */}}
{{- define "taskd.tokens" -}}
{{- $tokens := deepCopy (.Values.tokens | default dict) }}
{{- if .Values.serviceMonitor.enabled }}
{{- $_ := set $tokens "metrics" (dict "rights" (list "view")) }}
{{- end }}
{{- $all := list }}
{{- range $name, $token := $tokens }}
{{- range prepend ($token.namespaces | default list) $.Release.Namespace | uniq }}
{{- $all = append $all (dict "namespace" . "name" (printf "%s-%s" $.Release.Name $name) "rights" $token.rights) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The metadata of a pod. The arguments are the root and the chart's own labels for that pod. */}}
{{- define "taskd.podMetadata" -}}
{{- $root := first . -}}
labels: {{- merge (last .) ($root.Values.podLabels | default dict) | toYaml | nindent 2 }}
annotations: {{- $root.Values.podAnnotations | default dict | toYaml | nindent 2 }}
{{- end }}

{{/* What all pods share. With taskd.container, it meets the security level "restricted". */}}
{{- define "taskd.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- with .Values.user }}
  runAsUser: {{ int . }}
  runAsGroup: {{ int . }}
  fsGroup: {{ int . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "taskd.container" -}}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The entries of a container's `env`, from a map. */}}
{{- define "taskd.variables" -}}
  {{- range $name, $value := . }}
  - name: {{ $name }}
    {{- if kindIs "map" $value }}
    {{- toYaml $value | nindent 4 }}
    {{- else if kindIs "string" $value }}
    value: {{ quote $value }}
    {{- else if and (kindIs "bool" $value) (hasPrefix "TASKD_" $name) }}
    {{- /* YAML reads on and off as booleans. */}}
    value: {{ ternary "on" "off" $value | quote }}
    {{- else if not (kindIs "invalid" $value) }}
    {{- /* `quote` alone would write a million as 1e+06. */}}
    value: {{ toJson $value | quote }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* The variables of the containers in a server's pod. */}}
{{- define "taskd.env" -}}
{{- $env := dict "TASKD_PRINT_TOKENS" "off" "TASKD_ADVERTISE" (printf "$(POD_NAME).%s:7400" (include "taskd.domain" .)) }}
{{- if .Values.kafka.url }}
{{- $env = merge $env (dict "TASKD_LOG" .Values.kafka.url "TASKD_KEYS" "/data/security" "TASKD_NAME_SERVERS" (include "taskd.servers" .)) }}
{{- else if gt (int .Values.replicas) 1 }}
{{- $_ := set $env "TASKD_BROKERS" (include "taskd.servers" .) }}
{{- end }}
{{- with .Values.kafka.bucket }}{{ $_ := set $env "TASKD_ARTIFACT_BUCKET" . }}{{ end }}
{{- with .Values.ingress.host }}{{ $_ := set $env "TASKD_PUBLIC_URL" (printf "https://%s/" .) }}{{ end -}}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  {{- include "taskd.variables" (mergeOverwrite $env (.Values.env | default dict)) }}
{{- with .Values.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "taskd.backupVolumes" -}}
- name: backups
  persistentVolumeClaim:
    claimName: {{ required "backup.claim is missing: name the PersistentVolumeClaim for the backups" .Values.backup.claim }}
- name: passphrase
  secret:
    secretName: {{ required "backup.passphraseSecret is missing: name a Secret with the key passphrase" .Values.backup.passphraseSecret }}
{{- end }}

{{/* The chart's scripts, and their access to Kubernetes. The server's container doesn't get that access. */}}
{{- define "taskd.scriptVolumes" -}}
- name: chart
  configMap:
    name: {{ quote .Release.Name }}
- name: account
  projected:
    sources:
      - serviceAccountToken: { path: token }
      - configMap: { name: kube-root-ca.crt }
{{- end }}
