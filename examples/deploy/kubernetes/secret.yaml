# The form of the Secret that the workers read. README.md has the command that creates it with a real token.
apiVersion: v1
kind: Secret
metadata:
  name: taskd-workers
stringData:
  TASKD_SERVER: taskd://TOKEN@taskd:7400?ca=sha256:HASH
