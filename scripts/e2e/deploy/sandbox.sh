#!/bin/bash
# sandbox.sh FOLDER COMMAND...: runs the command in new namespaces with no route out, and in cgroups below the caller's.
# Container engines and Kubernetes change firewall rules, mounts and sysctls, so they run only in here. Their state goes
# into FOLDER. When the command ends, the kernel kills all that it has started.
set -euo pipefail
folder=$1

if [ $$ != 1 ]; then
  groups=()
  remove_groups() { for group in "${groups[@]}"; do find "$group" -depth -type d -exec rmdir {} +; done; }
  trap 'remove_groups 2>/dev/null || { sleep 5; remove_groups; }' EXIT
  trap : INT
  while IFS=: read -r _ controller path; do
    controller=${controller#name=}
    group=/sys/fs/cgroup/${controller:-unified}${path%/}/taskd-deploy-$$
    mkdir "$group"
    groups+=("$group")
    if [ "$controller" = cpuset ]; then cp "$group"/../cpuset.{cpus,mems} "$group"; fi
  done < /proc/self/cgroup
  (
    for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
    exec unshare --net --mount --uts --ipc --cgroup --pid --fork --mount-proc --kill-child bash "$0" "$@"
  )
  exit
fi

hostname sandbox
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controller in $(cut -d: -f2 /proc/self/cgroup); do
  mount --mkdir -t cgroup -o "${controller/name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
done
mount --mkdir -t cgroup2 cgroup2 /sys/fs/cgroup/unified
mount -t tmpfs tmpfs /run
for path in /var/lib /var/log /etc/cni; do
  mkdir -p "$folder$path"
  mount --bind "$folder$path" $path
done

# cover FILE TEXT: gives the file other content, only in the sandbox.
cover() {
  copy=$(mktemp -p /run)
  echo "$2" > "$copy"
  chmod 644 "$copy"
  mount --bind "$copy" "$1"
}
# These sysctls apply to the whole machine. Make them read-only, and show kubelet the values that it expects.
for part in vm kernel fs; do mount --bind -o ro /proc/sys/$part /proc/sys/$part; done
cover /proc/sys/vm/overcommit_memory 1
cover /proc/sys/kernel/panic 10
cover /proc/sys/kernel/panic_on_oops 1
cover /etc/resolv.conf 'nameserver 10.77.0.1'
cover /etc/hosts $'127.0.0.1 localhost\n10.77.0.1 sandbox'
mount --make-rshared /

ip link set lo up
ip link add lan up type bridge
ip address add 10.77.0.1/24 dev lan
exec catatonit -- "${@:2}"
