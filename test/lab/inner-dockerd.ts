/** What a container needs to run a dockerd of its own. */

/** In place of --privileged, which fails on machines whose root lacks a capability. */
export const POWERS = [
  ...['SYS_ADMIN', 'NET_ADMIN'].map((name) => `--cap-add=${name}`),
  ...['seccomp', 'apparmor', 'systempaths'].map((name) => `--security-opt=${name}=unconfined`),
];

/** A script that makes the container's cgroups writable, and then runs its arguments. */
export const WRITABLE =
  'for path in /sys/fs/cgroup /sys/fs/cgroup/*/; do mount -o remount,bind,rw $path; done; exec "$0" "$@"';
