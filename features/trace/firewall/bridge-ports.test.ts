import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { questionsTo } from '../../../cluster/questions.test-support.ts';
import { compile, DeclaredRules, parsePolicy } from '../../../policy/index.ts';
import { PolicyComparison, WORLD } from '../preview/verdict-change.ts';
import type { MeshTraceSources } from '../sources.ts';
import { tracePolicy } from './trace-policy.ts';

/** The network of each container. Only `own` is a weir network. */
const CONTAINERS = { web: 'shop', client: 'shop', far: 'other', inner: 'inner', native: 'own' };
const NETWORKS = Object.values(CONTAINERS);
const context = {
  mode: 'default',
  groupOf: (name: string) => NETWORKS.indexOf(name) + 2,
  isBridge: (name: string) => name !== 'own',
} as const;
const none = (): never[] => [];

interface Setup {
  labels?: Record<string, string>;
  rules?: string;
  /** The addresses on which Docker publishes port 80 of `web` as 8080. */
  on?: string[];
}

function host({ labels = {}, rules = '[]', on = ['0.0.0.0', '::'] }: Setup): MeshTraceSources {
  const views = Object.entries(CONTAINERS).map(([name, network], at) => ({
    ...{ key: name, containerId: String(at).repeat(64), containerName: name, network, identity: 300 + at },
    ...{
      ipv4: `172.18.0.${at + 2}`,
      ipv6: '',
      addresses: [`172.18.0.${at + 2}`],
      isBridged: context.isBridge(network) || undefined,
    },
    labels: [`weir:name=${name}`, `weir:network=${network}`, `container:${labels[name] ?? 'a=b'}`],
  }));
  const declared = new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({}) });
  const compiled = compile([
    ...parsePolicy(rules, 'f'),
    ...new Set(views.flatMap((each) => declared.of(each.labels))),
  ]);
  const published = new Map(
    on.map((address) => [
      { address, port: 8080, protocol: 6 },
      { address: '172.18.0.2', port: 80 },
    ]),
  );
  return sketchOf<MeshTraceSources>({
    config: { nodeName: 'one', policyLabels: 'on' },
    learnedNames: { refused: none },
    hostFirewall: { policy: { isEnforced: false } },
    blockLists: { blockers: none },
    floatingHolders: none,
    datapath: {
      ipcache: { sources: { host: ['192.0.2.1'], floating: [], nodes: [], cluster: [] } },
      overlay: { list: () => new Map() },
      endpoints: { list: () => views },
      enforcement: { named: { namesOf: none }, enforced: () => ({}), compiled, context },
      balancer: { frontends: none, nodePorts: none },
      ports: { frontends: none, list: none },
      object: { maps: { published } },
    },
    policy: { revision: 1 },
    networks: { list: none, bridges: () => [{ name: 'inner', internal: true }], isSpanned: () => false },
    endpoints: {
      list: () => views,
      names: {
        privateNamesOf: () => ({ links: [], hosts: [{ name: 'Git.example', address: 'host-gateway' }] }),
      },
    },
    questions: questionsTo(),
    requests: { limits: () => ({}) },
    mesh: {},
    labelsOf: (id) => views[id - 300]?.labels ?? ['reserved:host'],
  });
}

function party(text: string): api.TraceParty {
  if (text === 'host') return { labels: ['reserved:host'] };
  if (text.endsWith('.example')) return { labels: [`fqdn:${text}`] };
  return text in CONTAINERS ? { endpoint: `container-name:${text}` } : { address: text };
}

/** Traces "SOURCE DESTINATION PORT". */
function traced(line: string, setup: Setup = {}): Promise<api.TraceResult> {
  const [from = '', to = '', port] = line.split(' ');
  const dports = [{ port: Number(port), protocol: 'TCP' as const }];
  return tracePolicy(host(setup), { source: party(from), destination: party(to), dports, wantsAdvice: true });
}

const admitting = (list: string): Setup => ({ labels: { web: `weir.ingress=${list}` } });
const denying = (item: string): Required<Pick<Setup, 'rules'>> => ({
  rules: `[{endpointSelector: {matchLabels: {"weir:name": web}}, ingress: [{fromEntities: [all]}], ingressDeny: [${item}]}]`,
});
const NO_OFFICE = denying('{fromCIDR: [10.0.0.0/8]}');

const CASES: [line: string, setup: Setup, expected: RegExp][] = [
  ['client web 80', {}, /^allowed.*Docker decides.*icc=false/],
  ['far web 80', {}, /^allowed.*Docker decides: it isolates/],
  ['inner 203.0.113.1 80', {}, /^allowed.*Docker decides.*internal/],
  ['client web 80', admitting('host'), /^denied(?!.*Docker)/],
  ['client 169.254.169.254 80', {}, /^allowed/],
  ['client 169.254.169.254 80', { labels: { client: 'weir.egress=world' } }, /^denied/],
  ['native 169.254.169.254 80', {}, /^denied/],
  ['client native 80', {}, /^denied.*only through a published port/],
  ['native web 80', admitting('weir:network=own'), /^denied.*hidden by Docker/],
  ['client host 8080', admitting('client'), /^denied.*hidden by Docker/],
  ['client host 8080', denying('{fromEndpoints: [{}]}'), /^denied.*between the two containers/],
  ['client git.example 8080', admitting('client'), /^denied.*hidden by Docker/],
  ['far host 8080', denying('{fromEndpoints: [{}]}'), /^allowed/],
  ['host 127.0.0.1 8080', admitting('host'), /^denied.*hidden by Docker/],
  ['host 127.0.0.1 8080', { ...admitting('host'), on: ['127.0.0.1'] }, /^allowed.*of Docker/],
  ['host 192.0.2.1 8080', admitting('host'), /^allowed.*of Docker/],
  ['203.0.113.1 host 8080', NO_OFFICE, /^allowed/],
  ['2001:db8::1 host 8080', NO_OFFICE, /^denied.*hidden by Docker/],
];

for (const [line, setup, expected] of CASES)
  test(`on Docker's bridges, the trace ${line} matches ${expected.source}`, async () => {
    const { verdict, reason } = await traced(line, setup);
    assert.match(`${verdict} ${reason}`, expected);
  });

test('the advice for a port that Docker publishes allows the connection', async () => {
  const { advice = [] } = await traced('client host 8080', {
    labels: { client: 'weir.egress=web', web: 'weir.ingress=client' },
  });
  const [egress, ingress] = advice.map((line) => line.split(' ').at(-1));
  assert.deepEqual([egress, ingress], ['host:8080/tcp', 'hidden:80/tcp']);
  const labels = { client: `weir.egress=${egress}`, web: `weir.ingress=${ingress}` };
  assert.equal((await traced('client host 8080', { labels })).verdict, 'allowed');
});

test('containers that a bridge separates get a warning and a command in place of entries', async () => {
  const closed = { labels: { far: 'weir.egress=none', web: 'weir.ingress=none' } };
  const adviceFor = async (line: string, setup: Setup) =>
    (await traced(line, setup)).advice?.join('\n') ?? '';
  const commands = { 'far web': 'shop far', 'native web': 'shop native', 'far native': 'own far' };
  for (const setup of [closed, {}]) {
    for (const [ends, words] of Object.entries(commands))
      assert.match(
        await adviceFor(`${ends} 80`, setup),
        new RegExp(`^Warning: Docker separates.*\n.*docker network connect ${words}$`),
      );
    for (const line of ['client web 80', 'far host 8080', 'host web 80'])
      assert.doesNotMatch(await adviceFor(line, setup), /separates/);
  }
});

test('a preview shows that the deny of an address cuts the hidden clients of a container on a bridge', () => {
  const web = { id: 300, labels: ['weir:name=web', 'weir:network=shop'] };
  const comparison = new PolicyComparison(
    { before: [], after: parsePolicy(NO_OFFICE.rules, 'f') },
    { peers: [web, WORLD], context },
  );
  const connection = { source: WORLD, destination: web, protocol: 6, port: 80 };
  assert.deepEqual(comparison.compareConnection(connection), { before: true, after: true });
  assert.deepEqual(comparison.compareConnection({ ...connection, hidden: true }), {
    before: true,
    after: false,
  });
});
