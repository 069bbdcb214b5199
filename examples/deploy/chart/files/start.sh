# Starts the server of this pod.
set -e
if [ -n "$TASKD_LOG" ]; then
  # Without a bucket, only one server can store artifacts.
  if [ -n "$TASKD_ARTIFACT_BUCKET" ] || [ "${POD_NAME##*-}" = 0 ]; then
    exec taskd --role=nameserver,scheduler,artifacts
  fi
  exec taskd --role=nameserver,scheduler
fi
[ -n "$TASKD_BROKERS" ] || exec taskd standalone
[ ! -e /run/taskd/join ] || export TASKD_JOIN="$(cat /run/taskd/join)"
exec taskd --role=nameserver,broker,scheduler
