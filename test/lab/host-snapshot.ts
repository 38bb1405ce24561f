/** Describes the state of a machine that weir may change, to compare it before an installation and after the removal. */
import type { BootedMachine } from './booted-machine.ts';

const COMMANDS = {
  devices: String.raw`ip -o link | sed 's/ link\/.*//'`,
  addresses: 'ip -o address show scope global',
  routes: 'ip -4 route show table all; ip -6 route show table all | grep -v fe80',
  rules: 'ip -4 rule; ip -6 rule',
  // iptables creates its table and its base chain when it is first used
  nftables: String.raw`nft --stateless list ruleset 2>/dev/null | awk -v RS='\n}\n' '/weir|WEIR/ || /\n\t\t[^t]/'`,
  filters:
    'for d in $(ls /sys/class/net); do tc filter show dev $d ingress; tc filter show dev $d egress; done',
  // these three are counters or random
  sysctls: `grep -rs '' /proc/sys/net | grep -v 'nf_conntrack_count\\|tcp_fastopen_key\\|netdev_rss_key'`,
  pins: `find /sys/fs/bpf -mindepth 1 -not -name '*.debug'`,
  sockets: `ss -Hlntu | awk '{ print $1, $5 }' | sort`,
  processes: `cat /proc/[0-9]*/comm 2>/dev/null | grep -Ex 'etcd|haproxy|node.*|weir|sleep|wireguard-go' | sort`,
  files: String.raw`find /etc /opt /run /usr /var/lib -maxdepth 5 \( -path /var/lib/docker -o -path '/opt/*/*/*' -not -path '/opt/cni/*' \) -prune -o -name '*weir*' -print | sort`,
  networks: `docker network ls --format '{{.Name}} {{.Driver}}'`,
};

export type HostSnapshot = Record<string, string[]>;

/** Resolves to the lines of each part. The machine needs `nft`. */
export async function hostSnapshot(machine: BootedMachine): Promise<HostSnapshot> {
  const snapshot: HostSnapshot = {};
  for (const [part, command] of Object.entries(COMMANDS))
    snapshot[part] = (await machine.run(['sh', '-c', command])).split('\n');
  return snapshot;
}

/** Returns the lines that only one of the snapshots has, as in "devices: + weir0". */
export function differences(before: HostSnapshot, after: HostSnapshot): string[] {
  const onlyIn = (one: HostSnapshot, other: HostSnapshot, sign: string): string[] =>
    Object.entries(one).flatMap(([part, lines]) =>
      lines.filter((line) => other[part]?.includes(line) !== true).map((line) => `${part}: ${sign} ${line}`),
    );
  return [...onlyIn(before, after, '-'), ...onlyIn(after, before, '+')];
}
