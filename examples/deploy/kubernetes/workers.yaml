# Workers. Replace the image and the command with those of your own worker.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: taskd-workers
spec:
  replicas: 2
  selector:
    matchLabels:
      app: taskd-workers
  template:
    metadata:
      labels:
        app: taskd-workers
    spec:
      # Running runs may take this long to end.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      # Don't set TASKD_* variables for the Services of this namespace.
      enableServiceLinks: false
      containers:
        - name: worker
          image: taskd
          command: [node, /opt/taskd/lib/node_modules/taskd/examples/worker.mjs]
          env:
            - name: TASKD_SERVER
              valueFrom:
                secretKeyRef:
                  name: taskd-workers
                  key: TASKD_SERVER
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
