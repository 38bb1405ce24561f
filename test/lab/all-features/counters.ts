/** The numbers of packets that rules without drop events have dropped. They need no agent. */
import { countBlocked } from '../denials.ts';
import { type LabHost, USER_CHAIN } from '../host.ts';
import { FLOATING, type Site } from './site.ts';

/** weir's host firewall on the first host. It has flows, but only while the agent runs. */
export async function hostFirewall({ hosts }: Site): Promise<number> {
  const tables = await hosts[0].run(['nft', '--terse', 'list', 'ruleset', 'inet']);
  const counters = [...tables.matchAll(/chain dropped {\s+counter packets (\d+)/g)];
  return counters.reduce((sum, [, packets]) => sum + Number(packets), 0);
}

/** The user's rule for port 81 on both hosts. */
export async function userChain({ hosts }: Site): Promise<number> {
  const list = `iptables -nvxL ${USER_CHAIN} | grep 'dpt:81$'`;
  const rules = await Promise.all(hosts.map((host) => host.run(['sh', '-c', list])));
  return rules.reduce((sum, rule) => sum + Number.parseInt(rule, 10), 0);
}

/** The block lists of the first host. */
export async function blockList({ hosts }: Site): Promise<number> {
  return countBlocked(hosts[0]);
}

/** Counts the packets to port 8080 of the floating address before and after netfilter's nat chains, which have no counters. */
export function addFloatingCounters(host: LabHost): Promise<string> {
  const chain = (name: string, priority: number): string =>
    `chain ${name} { type filter hook prerouting priority ${priority}; meta l4proto tcp ct original ip daddr ${FLOATING} ct original proto-dst 8080 counter; }`;
  const table = ['table ip lab {', chain('arriving', -110), chain('passing', -90), '}', ''];
  return host.run(['nft', '-f', '-'], { input: table.join('\n') });
}

/** The packets that have ended between the counters of `addFloatingCounters`, on both hosts. */
export async function floatingPort({ hosts }: Site): Promise<number> {
  let dropped = 0;
  for (const host of hosts) {
    const table = await host.run(['nft', 'list', 'table', 'ip', 'lab']);
    const [arriving, passing] = [...table.matchAll(/packets (\d+)/g)].map(([, packets]) => Number(packets));
    dropped += arriving! - passing!;
  }
  return dropped;
}
