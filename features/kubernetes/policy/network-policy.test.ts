/** Compares the verdicts on random NetworkPolicies with a model that follows the text of Kubernetes' API reference. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { contains } from '../../../base/core/ranges.test-support.ts';
import type { Direction } from '../../../policy/index.ts';
import { HOST, OTHER_HOST, type Pod, TestNode } from './node.test-support.ts';

const PODS: Pod[] = [
  { namespace: 'x', address: '10.1.0.2', labels: { app: 'a' }, ports: { 'tcp.http': 81 } },
  { namespace: 'x', address: '10.1.1.2', labels: { app: 'b' }, ports: { 'tcp.http': 82, 'udp.http': 80 } },
  { namespace: 'y', address: '10.1.0.3', labels: { app: 'a' } },
  { namespace: 'y', address: '10.1.1.3', ports: { 'tcp.http': 80 } },
];
const CONTAINER = '10.1.0.9';
const OTHERS = [CONTAINER, HOST, OTHER_HOST, '10.2.0.1', '198.51.100.1', '2001:db8::1'];
const PORTS = ['TCP/80', 'TCP/81', 'TCP/82', 'UDP/80', 'SCTP/81'];

const some = <T>(item: fc.Arbitrary<T>): fc.Arbitrary<T[]> => fc.array(item, { maxLength: 2 });
const selectorOf = (key: string, values: string[]) =>
  fc.record(
    {
      matchLabels: fc.constantFrom(...values).map((value) => ({ [key]: value })),
      matchExpressions: some(
        fc.oneof(
          fc.record({
            key: fc.constant(key),
            operator: fc.constantFrom('In', 'NotIn'),
            values: fc.subarray(values, { minLength: 1 }),
          }),
          fc.record({ key: fc.constant(key), operator: fc.constantFrom('Exists', 'DoesNotExist') }),
        ),
      ),
    },
    { requiredKeys: [] },
  );
const pods = fc.oneof(fc.constant({}), selectorOf('app', ['a', 'b']));
const namespaces = selectorOf('team', ['x', 'y']);
const ipBlock = fc.constantFrom<Block[]>(
  { cidr: '0.0.0.0/0' },
  { cidr: '0.0.0.0/0', except: ['10.0.0.0/8'] },
  { cidr: '0.0.0.0/0', except: ['192.0.2.1/32', '10.1.1.0/24'] },
  { cidr: '10.1.0.2/4', except: ['10.1.0.2/32'] },
  { cidr: '10.1.1.77/24' },
  { cidr: '10.1.0.3/32' },
  { cidr: '192.0.2.0/24' },
  { cidr: '2001:db8::5/32' },
);
const peer = fc.oneof(
  fc.record({ podSelector: pods }),
  fc.record({ namespaceSelector: namespaces }),
  fc.record({ podSelector: pods, namespaceSelector: namespaces }),
  fc.record({ ipBlock }),
);
const port = fc
  .tuple(
    fc.constantFrom('TCP', 'UDP', 'SCTP'),
    fc.constantFrom<Omit<Port, 'protocol'>[]>({}, { port: 80 }, { port: 'http' }, { port: 81, endPort: 82 }),
  )
  .map(([protocol, rest]) => ({ protocol, ...rest }));
const itemsOf = (key: string) =>
  some(fc.record({ [key]: some(peer), ports: some(port) }, { requiredKeys: [] }));
const policy = fc.record({
  namespace: fc.constantFrom('x', 'y'),
  spec: fc.record(
    {
      podSelector: pods,
      policyTypes: fc.subarray(['Ingress', 'Egress'], { minLength: 1 }),
      ingress: itemsOf('from'),
      egress: itemsOf('to'),
    },
    { requiredKeys: ['podSelector', 'policyTypes'] },
  ),
});

interface Selector {
  matchLabels?: Record<string, string>;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}
interface Block {
  cidr: string;
  except?: string[];
}
interface Port {
  protocol: string;
  port?: number | string;
  endPort?: number;
}
interface Peer {
  podSelector?: Selector;
  namespaceSelector?: Selector;
  ipBlock?: Block;
}
interface Item {
  from?: Peer[];
  to?: Peer[];
  ports?: Port[];
}
interface Policy {
  namespace: string;
  spec: { podSelector: Selector; policyTypes: string[]; ingress?: Item[]; egress?: Item[] };
}

function selects({ matchLabels = {}, matchExpressions = [] }: Selector, labels: Pod['labels'] = {}): boolean {
  return (
    Object.entries(matchLabels).every(([key, value]) => labels[key] === value) &&
    matchExpressions.every(({ key, operator, values }) => {
      const isFound = values?.includes(labels[key] ?? '') ?? key in labels;
      return isFound === (operator === 'In' || operator === 'Exists');
    })
  );
}

function isPeer(
  { podSelector = {}, namespaceSelector, ipBlock: block }: Peer,
  namespace: string,
  address: string,
): boolean {
  if (block !== undefined)
    return (
      address !== CONTAINER &&
      contains(block.cidr, address) &&
      !block.except?.some((cidr) => contains(cidr, address))
    );
  const pod = PODS.find((each) => each.address === address);
  if (pod === undefined || !selects(podSelector, pod.labels)) return false;
  return namespaceSelector
    ? selects(namespaceSelector, { team: pod.namespace })
    : pod.namespace === namespace;
}

function isPort({ protocol, port: first, endPort }: Port, used: string, server: string): boolean {
  if (!used.startsWith(protocol)) return false;
  const number = Number(used.split('/')[1]);
  if (typeof first !== 'string')
    return first === undefined || (first <= number && number <= (endPort ?? first));
  return (
    PODS.find(({ address }) => address === server)?.ports?.[`${protocol.toLowerCase()}.${first}`] === number
  );
}

/** Returns undefined if no policy isolates the pod. */
function judge(
  policies: Policy[],
  pod: Pod,
  direction: Direction,
  [other, used]: [string, string],
): boolean | undefined {
  const own = policies.filter(
    ({ namespace, spec }) =>
      namespace === pod.namespace &&
      selects(spec.podSelector, pod.labels) &&
      spec.policyTypes.some((type) => type.toLowerCase() === direction),
  );
  if (own.length === 0) return undefined;
  if (direction === 'ingress' && other === HOST) return true;
  const server = direction === 'ingress' ? pod.address : other;
  return own
    .flatMap(({ spec }) => spec[direction] ?? [])
    .some(
      ({ from, to: peers = from ?? [], ports = [] }) =>
        (peers.length === 0 || peers.some((each) => isPeer(each, pod.namespace, other))) &&
        (ports.length === 0 || ports.some((each) => isPort(each, used, server))),
    );
}

const FLOWS = [...PODS.map(({ address }) => address), ...OTHERS].flatMap((other) =>
  PORTS.map((used): [string, string] => [other, used]),
);

async function compare(policies: Policy[], early: number): Promise<void> {
  const [node, open] = [new TestNode(), new TestNode()];
  const claimed = ['container:app=a', 'container:io.kubernetes.pod.namespace=x'];
  for (const each of [node, open]) each.addContainer(CONTAINER, claimed);
  for (const pod of PODS) open.addPod(pod);
  await open.set({});
  for (const pod of PODS.slice(0, early)) node.addPod(pod);
  await node.set({
    networkpolicies: policies.map(({ namespace, spec }, at) => ({
      metadata: { name: `p${at}`, namespace },
      spec,
    })),
  });
  for (const pod of PODS.slice(early)) node.addPod(pod);
  assert.deepEqual(node.events, []);
  for (const pod of PODS) {
    for (const direction of ['ingress', 'egress'] as const) {
      for (const flow of FLOWS) {
        const expected =
          judge(policies, pod, direction, flow) ?? open.allows(pod.address, direction, ...flow);
        assert.equal(
          node.allows(pod.address, direction, ...flow),
          expected,
          `${pod.address} ${direction} ${flow.join()}`,
        );
      }
    }
  }
}

test('random NetworkPolicies have the verdicts of the model, for pods that start before and after them', async () => {
  await fc.assert(
    fc.property(fc.array(policy, { minLength: 1, maxLength: 3 }), fc.nat(PODS.length), compare),
    { numRuns: sized(15, 150) },
  );
});
