/** A host with one container that resolves DNS names. */
import type { TestContext } from 'node:test';
import { PolicyDirection, PolicyVerdict } from '../../../bpf/index.ts';
import type { Rule } from '../../../policy/index.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { parsed, restoring } from './enforcement.test-support.ts';

/** The number of the container, and its identity. */
export const CONTAINER = 300;

/** Returns a rule that allows these names on all ports. */
export function rulesOf(...names: string[]): Rule[] {
  return parsed({
    endpointSelector: {},
    egress: [{ toFQDNs: names.map((matchPattern) => ({ matchPattern })) }],
  });
}

/** Returns an egress item for one name and TCP port. With `path`, it allows only those HTTP requests. */
export function toName(matchPattern: string, port: number, path?: string): object {
  const rules = path === undefined ? {} : { rules: { http: [{ path }] } };
  return {
    toFQDNs: [{ matchPattern }],
    toPorts: [{ ports: [{ port: String(port), protocol: 'TCP' }], ...rules }],
  };
}

export function withItems(...egress: object[]): Rule[] {
  return parsed({ endpointSelector: {}, egress });
}

/** Returns an enforcement that is still restoring. */
export function namedRig(
  t: TestContext,
  declaredRules: (labels: readonly string[]) => Rule[] = () => [],
  fake?: FakeMaps,
) {
  const rig = restoring(t, { declaredRules }, fake);
  rig.ipcache.update({ cluster: ['10.210.0.0/16'], host: ['192.0.2.1'] });
  /** Returns the ports that the entries of an address's named peer allow; 0 stands for all. */
  const portsAt = (address: string): number[] => {
    const id = rig.namedAt(CONTAINER, address);
    const entries = rig
      .entriesOf(CONTAINER)
      .filter(
        ({ peer, direction, verdict }) =>
          id !== 0 &&
          peer === id &&
          direction === PolicyDirection.DIRECTION_EGRESS &&
          verdict === PolicyVerdict.VERDICT_ALLOW,
      );
    return entries.map(({ port }) => port).toSorted((a, b) => a - b);
  };
  return {
    ...rig,
    portsAt,
    isAllowed: (address: string): boolean => portsAt(address).length > 0,
    add: (name: string, addresses: string[]): void => rig.answer(CONTAINER, name, addresses),
    size: (): number => rig.policyMap.size,
    /** Returns the set of L7 rules for port 80 of an address. */
    setAt: (address: string): number =>
      rig.enforcement.requests.egressSet(CONTAINER, rig.namedAt(CONTAINER, address), 80),
  };
}

/** Returns an enforcement that has put `rules` into force, after the container has resolved the names in `answers`. */
export function started(
  t: TestContext,
  rules: Rule[],
  answers: Record<string, string> = {},
  fake?: FakeMaps,
) {
  const rig = namedRig(t, undefined, fake);
  rig.enforcement.apply(rules);
  rig.enforcement.addIdentity(CONTAINER, []);
  rig.add('none.invalid', []);
  for (const [name, address] of Object.entries(answers)) rig.add(name, [address]);
  rig.enforcement.commit();
  return rig;
}
