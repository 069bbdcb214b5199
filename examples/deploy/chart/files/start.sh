# Starts the server of this pod.
set -e
# The image listens on IPv4, because a kernel without IPv6 refuses [::]. That address serves both families.
case "$POD_IPS" in *:*)
  [ "$TASKD_LISTEN" != 0.0.0.0:7400 ] || export TASKD_LISTEN='[::]:7400'
  [ "$TASKD_ADMIN_LISTEN" != 0.0.0.0:7401 ] || export TASKD_ADMIN_LISTEN='[::]:7401'
esac
[ -z "$CONSOLE_NAMES" ] || export TASKD_ADMIN_NAMES="$CONSOLE_NAMES${TASKD_ADMIN_NAMES:+,$TASKD_ADMIN_NAMES}"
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
