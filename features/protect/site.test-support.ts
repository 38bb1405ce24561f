/** A host without a kernel: the real policy decides on each connection, and its flow and record go to a `Protector`. */
import assert from 'node:assert/strict';
import { type api, DROP_POLICY_DENIED, DROP_POLICY_DENY, TCP, tryAddress } from '../../base/core/index.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import { POLICY_KEY, PolicyRepository } from '../../network/index.ts';
import { type FlowKind, namedBy, type SeenConnection } from '../../observe/index.ts';
import {
  compile,
  DeclaredRules,
  type PolicyLabelsMode,
  type Rule,
  trace,
  type TraceResult,
  withDeniedNames,
} from '../../policy/index.ts';
import type { Seen } from '../suggest/index.ts';
import { EvidenceCollector } from './evidence/evidence.ts';
import { containerState, type Member } from './protection.ts';
import { Protector } from './protector.ts';

const context = { mode: 'default', groupOf: (network: string) => network.length } as const;
const lanOf = ({ ip }: api.FlowPeer): { lan?: string } =>
  ip.startsWith('10.88.') ? { lan: '10.0.0.0/8' } : {};
const nothing = (): void => {};

/** An end is `PROJECT/SERVICE`, a container, an address or a DNS name. Names below `.lan` have a private address. */
export class Site {
  now = Date.parse('2026-03-01T00:00:00Z');
  readonly withoutDocker: api.UnavailableHost[] = [];
  readonly outages: [number, number][] = [];
  readonly members = new Map<string, Member>();
  readonly lookups: Seen['lookups'] = [];
  readonly listed: api.ListedContainer[] = [];
  /** What each other host answers. */
  readonly hosts = new Map<string, () => Promise<unknown>>();
  /** What the protector has asked of the agent. */
  readonly calls: string[] = [];
  /** The stored policy, and whether writing it fails. */
  readonly disk = { value: undefined as unknown, isFull: false };
  readonly policy = new PolicyRepository({
    records: {
      get: async (key) => (key === POLICY_KEY ? { key, value: this.disk.value, revision: 1 } : undefined),
      put: async (_key, value) => {
        assert.ok(!this.disk.isFull, 'the disk is full');
        this.disk.value = value;
      },
      delete: async () => {},
    },
    target: { apply: (rules) => void (this.#inForce = rules), check: nothing },
  });
  #inForce: Rule[] = [];
  readonly protector: Protector;
  readonly seen: SeenConnection[] = [];
  readonly blocked: string[] = [];
  /** The flow of the latest connection. */
  lastFlow: api.Flow | undefined;
  /** What the next flows have in addition, in their source and in their outcome. */
  source: Partial<api.FlowPeer> = {};
  outcome: Partial<FlowKind> = {};
  /** The image of each container, by its name. */
  readonly images = new Map<string, { id: string; startedAt: number }>();
  readonly evidence: EvidenceCollector = new EvidenceCollector({
    imageOf: (name) => this.images.get(name),
    isLearning: (client) => containerState(this.protector.view().protection, client) === 'learning',
    clientsOf: (server) =>
      this.seen.filter(({ direction, peer }) => direction === 'egress' && peer === server),
  });
  #lastPort = 1;
  readonly #declared: DeclaredRules;

  constructor(names: string[], mode: PolicyLabelsMode = 'on', laterMs = 0) {
    this.now += laterMs;
    for (const name of names) this.run(name);
    this.#declared = new DeclaredRules({ mode, optionsOf: () => ({}) });
    const { hosts } = this;
    this.protector = new Protector({
      policy: this.policy,
      nodeName: 'first',
      isStray: ({ destination }) => destination.ip === '172.18.0.9',
      isOfContainer: (address) => address.startsWith('10.210.'),
      questions: questionsTo(hosts, (node, timeout) =>
        this.calls.push(`ask ${node} ${typeof timeout === 'object' ? 'with the full timeout' : 'briefly'}`),
      ),
      context,
      rulesOf: (labels) => this.#declared.of(labels),
      members: () => [...this.members.values()],
      withOwnNames: (flow) => flow,
      blockListOf: (name) => (this.blocked.includes(name) ? 'manual' : undefined),
      evidence: this.evidence,
      listContainers: async () => ({ containers: this.listed, unavailable: this.withoutDocker }),
      collectSeen: async (_seconds, tolerance) => {
        this.calls.push('collect');
        await Promise.all(Array.from(hosts.values(), (answer) => answer().catch(tolerance?.onMissing)));
        return {
          seen: this.seen,
          running: [],
          lookups: this.lookups,
          coveredSeconds: 86_400,
        };
      },
      surroundings: () => ({
        hasLabels: mode === 'on',
        checksServerNames: true,
      }),
      prepare: async () => void this.calls.push('prepare'),
      historySeconds: 30 * 86_400,
      outages: () => this.outages,
      now: () => this.now,
    });
  }

  /** Starts or replaces a container. */
  run(id: string, ...more: string[]): void {
    const [project, service] = id.split('/');
    const name = service === undefined ? id : `${project}-${service}-1`;
    const compose = service === undefined ? [] : [`project=${project}`, `service=${service}`];
    const labels = [
      ...compose.map((each) => `container:com.docker.compose.${each}`),
      'weir:network=net',
      `weir:name=${name}`,
      ...more,
    ];
    this.members.set(id, { name, labels });
  }

  /** Starts a service again, which `weir ps` then lists with this time. */
  restart(id: string): void {
    const [project = '', service = ''] = id.split('/');
    const name = this.members.get(id)!.name;
    if (!this.listed.some((each) => each.name === name)) publish(this, id);
    Object.assign(
      this.listed.find((each) => each.name === name)!,
      { project, service, startedAt: new Date(this.now).toISOString() },
    );
  }

  /** Records an answered query of a container. */
  lookUp(from: string, query: string, addresses = ['198.51.100.1']): void {
    const flow = {
      ...{
        source: this.#peer(from),
        destination: { ...this.#peer('127.0.0.11'), port: 53 },
        protocol: 'UDP',
      },
      ...{ type: 'l7', verdict: 'allowed', reasonCode: 0, direction: 'egress', ruleLabels: [] },
      dns: { query, type: 'A', rcode: 0, addresses },
    };
    this.#add(flow as object as FlowKind);
  }

  #add(flow: FlowKind): void {
    const time = BigInt(this.now) * 1_000_000n;
    const occurrence = { time, sourcePort: flow.source.port ?? 1, path: undefined, latencyMs: undefined };
    this.evidence.addFlow(flow, occurrence);
    this.protector.entries.addFlow(flow, occurrence);
  }

  /** Runs `weir protect` a second later, for all containers unless it has names. */
  protect(
    action: api.ProtectionRequest['action'],
    more: Partial<api.ProtectionRequest> = {},
  ): Promise<api.ProtectionChange> {
    this.now += 1_000;
    return this.protector.change({ action, all: more.names === undefined, ...more });
  }

  /** Returns those of the connections, such as `shop/web shop/db 5432`, `a b 80 GET /x` or `a b 443 SNI name`, that pass. */
  connect(...texts: string[]): string[] {
    return texts.filter((text) => this.#connect(text));
  }

  expect(passing: string[], denied: string[] = []): void {
    assert.deepEqual(this.connect(...passing, ...denied), passing);
  }

  /** Returns the open entries by texts such as `denied shop/web shop/db 80/tcp`. */
  async entries(listsOutside = false): Promise<Map<string, api.ReviewEntry>> {
    const { entries } = await this.protector.review(listsOutside);
    return new Map(
      entries.map((each) => [`${each.kind} ${each.client} ${each.server} ${each.port}`.trim(), each]),
    );
  }

  async open(): Promise<string[]> {
    return [...(await this.entries()).keys()];
  }

  async decide(action: 'allow' | 'deny', text: string, more = {}): Promise<api.ProtectionChange> {
    const entries = await this.entries(true);
    const { id } = entries.get(text) ?? assert.fail([...entries.keys()].join('; '));
    return this.protector.decide({ action, ids: [id], ...more });
  }

  #peer(text: string): api.FlowPeer {
    const member = this.members.get(text);
    if (member)
      return {
        ip: '10.210.0.2',
        identity: 300,
        endpointId: 1,
        containerName: member.name,
        labels: [...member.labels],
      };
    if (tryAddress(text)) return { ip: text, identity: 2, labels: [`cidr:${text}`] };
    const ip = text.endsWith('.lan') ? '192.168.1.9' : '198.51.100.1';
    return { ip, identity: 2, dnsNames: [text], labels: [`fqdn:${text}`, `cidr:${ip}`] };
  }

  #connect(text: string): boolean {
    const [from = '', to = '', portText, verb, path = ''] = text.split(' ');
    const [method, serverName] = verb === 'SNI' ? [undefined, path] : [verb, to];
    const [source, destination, port] = [this.#peer(from), this.#peer(to), Number(portText)];
    const handshake =
      port === 443 && destination.dnsNames ? ({ kind: 'tls', serverName } as const) : undefined;
    const request =
      method === undefined ? handshake : { kind: 'http' as const, method, path, host: to, headers: [] };
    const declared = new Set([source, destination].flatMap(({ labels }) => this.#declared.of(labels)));
    const dports = [{ port, protocol: 'TCP' }] as const;
    const query = {
      source: source.labels,
      destination: destination.labels,
      dports,
      publishedPorts: dports,
      ...(request && { request }),
    };
    const result = trace(compile([...withDeniedNames(this.#inForce), ...declared]), query, context);
    const flow = {
      source: { ...source, port: ++this.#lastPort, ...this.source },
      destination: { ...destination, port },
      protocol: 'TCP',
      ctState: 'new',
      ruleLabels: [],
      policyRevision: this.policy.revision,
      ...(verb && { request }),
      ...verdictOf(result),
      ...this.outcome,
    };
    this.lastFlow = flow as Partial<api.Flow> as api.Flow;
    this.#add(flow as Partial<FlowKind> as FlowKind);
    if (result.verdict === 'denied') return false;
    this.#record(source, destination, { direction: 'egress', port, peer: to.includes(':') ? `[${to}]` : to });
    this.#record(destination, source, { direction: 'ingress', port, peer: 'world', ...lanOf(source) });
    return true;
  }

  #record(
    own: api.FlowPeer,
    peer: api.FlowPeer,
    fields: Pick<SeenConnection, 'direction' | 'port' | 'peer' | 'lan'>,
  ): void {
    if (own.containerName === undefined) return;
    this.seen.push({
      ...namedBy(own.containerName, own.labels),
      ...fields,
      ...(peer.containerName && { other: namedBy(peer.containerName, peer.labels) }),
      ...(peer.dnsNames && { address: peer.ip }),
      protocol: TCP,
      lastSeen: this.now,
    });
  }
}

function verdictOf({ verdict, egress, matched }: TraceResult): Partial<FlowKind> {
  if (verdict !== 'denied')
    return { type: 'policy-verdict', verdict: 'allowed', reason: '', reasonCode: 0, direction: 'egress' };
  const direction = egress === 'denied' ? 'egress' : 'ingress';
  const explicit = matched.find(
    (match) =>
      match.verdict === 'deny' && match.labels.some((label) => /^(unspec:explicit|weir:cut=)/.test(label)),
  );
  const reasonCode = explicit ? DROP_POLICY_DENY : DROP_POLICY_DENIED;
  return {
    type: 'drop',
    verdict: 'dropped',
    reason: '',
    reasonCode,
    direction,
    ruleLabels: explicit?.labels ?? [],
  };
}

export const [WEB_DB, DB_WEB, WEB_API, DB_OUT] = [
  'shop/web shop/db 5432',
  'shop/db shop/web 80',
  'shop/web api.example 443',
  'shop/db 203.0.113.9 443',
];

/** Returns a site whose containers have made these connections while learning, and are enforced now. */
export async function enforcedSite(
  connections = [WEB_DB, WEB_API],
  site = new Site(['shop/web', 'shop/db']),
): Promise<Site> {
  await site.protect('learn');
  site.expect(connections);
  await site.protect('enforce');
  return site;
}

export const manyServers = (client: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${client} 203.0.113.${at} ${6_000 + at}`);

/** Lists a service with published ports, written as in `8080:80` or `21000-21010`. */
export function publish(site: Site, id: string, ...texts: string[]): void {
  const [project = '', service = ''] = id.split('/');
  const ports = texts.flatMap((text) => {
    const [first = 0, last = first] = text.replace(/:.*/, '').split('-').map(Number);
    return Array.from({ length: last - first + 1 }, (_, at) => first + at).map((hostPort) => ({
      ...{ address: '0.0.0.0', hostPort, port: Number(text.split(':')[1] ?? hostPort), protocol: 'TCP' },
    }));
  });
  const listed = { name: `${project}-${service}-1`, project, service, bypasses: [], ports };
  site.listed.push(listed as object as api.ListedContainer);
}
