/** The host firewall in the programs: connections from containers to processes of their host. */
import { ConfigFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { leaving, packetFrom, runCases } from './case.ts';
import type { Case } from './case.ts';
import { type Entry, PEER_NETWORK, selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const TCP = 6;

for (const { family, db, host, web } of CASTS) {
  const rules =
    (entries: Omit<Entry, 'subject' | 'direction'>[], flags = 0) =>
    (rig: Rig): void => {
      rig.policy(selecting(host.identity, 'ingress', entries));
      rig.setFlags(ConfigFlag.CONFIG_HOST_POLICY | flags);
    };
  const toHost = (name: string, given: (rig: Rig) => void, verdict: Case['verdict']): Case => ({
    name,
    where: leaving(web),
    given,
    packet: packetFrom(web, host.ip).tcp({ destinationPort: 5432 }),
    verdict,
  });
  const allow = { peer: web.identity, protocol: TCP, port: 5432 };

  runCases(
    [
      toHost('a rule for the host admits a container by its identity', rules([allow]), 'stack'),
      toHost(
        'the host denies another container',
        rules([{ ...allow, peer: db.identity }]),
        'DROP_HOST_POLICY',
      ),
      toHost('the host denies another port', rules([{ ...allow, port: 80 }]), 'DROP_HOST_POLICY'),
      toHost(
        'a deny for the host overrides an allow for all containers',
        rules([{ peer: PEER_NETWORK }, { ...allow, verdict: 'deny' }]),
        'DROP_HOST_POLICY_DENY',
      ),
      toHost(
        "the host's audit mode forwards what it denies",
        rules([], ConfigFlag.CONFIG_HOST_AUDIT),
        'stack',
      ),
      toHost(
        'audit mode for containers does not open the host',
        rules([], ConfigFlag.CONFIG_AUDIT),
        'DROP_HOST_POLICY',
      ),
    ],
    family,
  );
}
