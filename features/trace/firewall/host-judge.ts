/**
 * Predicts whether the host firewall, which protects the ports of the host itself, lets a client connect.
 * `weir policy trace` and `weir policy import --dry-run` use it, so it sends no packet and changes nothing. The
 * firewall is enforced in two places, and this file follows the one that would see the packet: the nftables table for
 * an external client, and the BPF programs for a container of this host.
 */
import { RESERVED } from '../../../base/identity/index.ts';
import {
  type CompiledPolicy,
  coversPort,
  decide,
  decideHost,
  type Host,
  type HostPolicy,
  type HostQuery,
  type HostVerdict,
  type Peer,
  resolveHost,
} from '../../../policy/index.ts';

export type Port = Pick<HostQuery, 'protocol' | 'port'>;
export type Client = Omit<HostQuery, keyof Port> | { container: Peer };

/** The rules in both forms: `policy` for the nftables table, and `compiled` for the BPF programs. */
export interface HostRules {
  host: Host;
  policy: HostPolicy;
  compiled: CompiledPolicy;
}

/** Returns a function that gives the verdict on a client's new connections to a port, as in the mode `enforce`. */
export function hostJudge({ host, policy, compiled }: HostRules, client: Client): (to: Port) => HostVerdict {
  if (!('container' in client)) return (to) => decideHost(policy, { ...client, ...to });
  const peer = client.container;
  const entries = resolveHost(compiled, host, [peer]);
  return (to) => {
    if (entries === undefined) return policy.otherwise;
    const { verdict, rule } = decide(entries, {
      direction: 'ingress',
      peer,
      // For the host's rules, every container with known labels counts as on its network (policy/host/host-entries.ts).
      sameNetwork: peer.id !== RESERVED.init,
      ...to,
    });
    // Rule numbers start at 1, so 0 means that no rule has matched.
    if (rule !== 0) return { allowed: verdict === 'allow', reason: verdict, rule };
    return verdict === 'allow' ? openWithoutRule(policy, to) : policy.otherwise;
  };
}

/** Returns why a port is open although no rule allows it: it is SSH, one of weir's own, or there is no default deny. */
function openWithoutRule({ entries }: HostPolicy, { protocol, port }: Port): HostVerdict {
  const open = entries.find(
    ({ verdict, ports }) =>
      verdict.rule === undefined && ports.some((each) => coversPort(each, protocol, port)),
  );
  return open?.verdict ?? { allowed: true, reason: 'no-rules' };
}
