{{- if and .Values.backup.restore .Release.IsInstall }}
# Fills the first server's volume, while that server waits. If the servers' pods mounted the backups instead, a
# ReadWriteOnce claim would tie all of them to one node.
apiVersion: batch/v1
kind: Job
metadata: {{- include "taskd.metadata" (list . "-restore") | nindent 2 }}
spec:
  backoffLimit: 2
  # Until the pod is gone, the claims that it has used can't be deleted.
  ttlSecondsAfterFinished: 3600
  template:
    metadata: {{- include "taskd.podMetadata" (list . dict) | nindent 6 }}
    spec:
      {{- include "taskd.pod" . | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}
      restartPolicy: Never
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  statefulset.kubernetes.io/pod-name: {{ .Release.Name }}-0
      containers:
        - name: restore
          image: {{ quote .Values.image }}
          args: [node, /chart/restore.mjs, {{ printf "/backups/%s" .Values.backup.restore | quote }}]
          {{- include "taskd.container" . | nindent 10 }}
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: chart, mountPath: /chart }
            - { name: account, mountPath: /account }
            - { name: backups, mountPath: /backups, readOnly: true }
            - { name: passphrase, mountPath: /passphrase }
      volumes:
        {{- include "taskd.backupVolumes" . | nindent 8 }}
        {{- include "taskd.scriptVolumes" . | nindent 8 }}
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ .Release.Name }}-0
{{- end }}
