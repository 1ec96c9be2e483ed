#!/usr/bin/env bash
# enclose.sh NAME COMMAND…: runs the command as the first process of new network, mount, pid, IPC, UTS and cgroup namespaces.
# It sees only a new cgroup below the caller's, so the caller's limits still apply. /sys and all sysctls but those of its own network
# are read-only. Its processes and cgroups end with it.
#
# enclose.sh --join PID COMMAND…: runs the command in the namespaces and cgroups of that first process.
set -euo pipefail

# Prints the directory of a process's cgroup in each hierarchy.
cgroups_of() {
  local controllers path root
  while IFS=: read -r _ controllers path; do
    root=/sys/fs/cgroup/${controllers#name=}
    [ -n "$controllers" ] || [ ! -d /sys/fs/cgroup/unified ] || root=/sys/fs/cgroup/unified
    [ ! -e "$root/cgroup.procs" ] || echo "$root$path"
  done < "/proc/$1/cgroup"
}

case $1 in
  --inside)
    hierarchies=$(awk '$3 ~ /^cgroup2?$/ { print $2, $3, $4 }' /proc/mounts)
    hostname "$2"
    ip link set lo up
    umount --lazy /sys
    mount -t sysfs -o ro sysfs /sys
    mount -t tmpfs tmpfs /sys/fs/cgroup
    while read -r path type options; do
      mkdir -p "$path"
      mount -t "$type" -o "$options" "$type" "$path"
    done <<< "$hierarchies"
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    exec "${@:3}" ;;
  --join)
    for group in $(cgroups_of "$2"); do echo $$ > "$group/cgroup.procs"; done
    exec nsenter --target "$2" --net --mount --pid --ipc --uts --cgroup --wd "${@:3}" ;;
esac

groups=()
child=
finish() {
  [ -z "$child" ] || kill -KILL "$child" 2> /dev/null || true
  for group in "${groups[@]}"; do
    for _ in $(seq 150); do
      find "$group" -depth -type d -delete 2> /dev/null && break
      sleep 0.2
    done
  done
}
trap finish EXIT
for parent in $(cgroups_of $$); do
  group=$parent/$1-$$
  mkdir "$group"
  groups+=("$group")
  # A new cpuset of version 1 has no processor and no memory.
  [ ! -e "$group/cpuset.effective_cpus" ] || for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" > "$group/$file"; done
done
(
  for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
  exec unshare --net --mount --pid --ipc --uts --cgroup --fork --mount-proc --kill-child "$0" --inside "$@"
) <&0 &
child=$!
status=0
wait $child || status=$?
child=
(exit $status)
