/** Decides on a client of the host as the table does, or for a container of the host as the programs do. Pure. */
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

/** The same rules in both forms. */
export interface HostRules {
  host: Host;
  policy: HostPolicy;
  compiled: CompiledPolicy;
}

/** Returns the verdict on new connections of a client in the mode `enforce`. */
export function hostJudge({ host, policy, compiled }: HostRules, client: Client): (to: Port) => HostVerdict {
  if (!('container' in client)) return (to) => decideHost(policy, { ...client, ...to });
  const peer = client.container;
  const entries = resolveHost(compiled, host, [peer]);
  return (to) => {
    if (entries === undefined) return policy.otherwise;
    const { verdict, rule } = decide(entries, {
      direction: 'ingress',
      peer,
      sameNetwork: peer.id !== RESERVED.init,
      ...to,
    });
    if (rule !== 0) return { allowed: verdict === 'allow', reason: verdict, rule };
    return verdict === 'allow' ? openWithoutRule(policy, to) : policy.otherwise;
  };
}

function openWithoutRule({ entries }: HostPolicy, { protocol, port }: Port): HostVerdict {
  const open = entries.find(
    ({ verdict, ports }) =>
      verdict.rule === undefined && ports.some((each) => coversPort(each, protocol, port)),
  );
  return open?.verdict ?? { allowed: true, reason: 'no-rules' };
}
