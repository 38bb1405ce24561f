/** A host with the real `Allows`, and with simulated containers, rules and connections. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { type api, Listeners } from '../../../base/core/index.ts';
import { FakeRecords } from '../../../network/endpoint/host.test-support.ts';
import type { RequestRecord } from '../../l7/index.ts';
import { Containers, labelRules } from '../host.test-support.ts';
import { AllowTable } from './allow-table.ts';
import { Allows } from './allows.ts';
import type { Trace } from './checks.ts';

type End = RequestRecord['client'];
/** The first two addresses have the names a.example and b.example. */
export const [OF_A, OF_B, UNNAMED] = ['192.0.2.1', '192.0.2.2', '192.0.2.3'];

/** The container `box` has egress rules, which allow the path /ok. */
export class Host {
  readonly records = new FakeRecords();
  readonly table = new AllowTable(this.records);
  readonly containers = new Containers();
  readonly box = this.containers.run('box', 2);
  readonly config = { policyLabels: 'on' as 'on' | 'off' };
  readonly redirect = { path: 'proxy' as string | undefined };
  readonly onRequest = new Listeners<[RequestRecord]>();
  readonly rules = labelRules((rules) => this.requireProxy(JSON.stringify(rules)));
  /** The sets of rules on requests, by identity. */
  readonly sets = new Map<number, number[]>();
  readonly sockets = { proxy: new Map<number, [End, End]>(), 'sandbox 2': new Map<number, [End, End]>() };
  /** The items of `box` that the programs have, and those that the proxy has. */
  inForce: readonly string[] = [];
  ofProxy: readonly string[] = [];
  former: { identity: number } | undefined;
  now = Date.parse('2030-01-01T00:00:00Z');
  requireProxy = (_rules: string): void => {};
  trace: Trace = ({ request }) => ({
    verdict: request === undefined || request.path === '/ok' ? 'allowed' : 'denied',
    reason: 'no rule',
  });
  isProtected = false;
  /** When the timer ends an allow if no agent runs. */
  deadline = NaN;
  allEndpoints: api.ClusterEndpoints = { endpoints: [], unavailable: [] };
  readonly allows = this.#open();

  constructor(context: TestContext) {
    const { now } = Date;
    Date.now = () => this.now;
    context.after(() => void (Date.now = now));
  }

  /** Returns the items that the next agent would restore. */
  async stored(): Promise<string[]> {
    const table = new AllowTable(this.records);
    await table.load();
    return table.all().flatMap(({ allows }) => allows.map(({ rule }) => rule));
  }

  /** Opens a connection from a port, and reports its requests. */
  connect(port: number, address: string, ...requests: Partial<RequestRecord>[]): void {
    const [client, server] = [
      { address: port < 100 ? this.box.ipv4 : '10.210.0.9', port },
      { address, port: 443 },
    ];
    this.sockets.proxy.set(port, [server, client]);
    this.sockets['sandbox 2'].set(port, [client, server]);
    const common = { time: 0, client, server, verdict: 'allowed', direction: 'egress', rule: 1 } as const;
    for (const each of requests) this.onRequest.emit({ ...common, ...get('/ok'), ...each });
  }

  /** The ports of the connections that are open, at both ends. */
  get open(): number[] {
    assert.deepEqual([...this.sockets['sandbox 2'].keys()], [...this.sockets.proxy.keys()]);
    return [...this.sockets.proxy.keys()];
  }

  #open(): Allows {
    const redeclare = (): void => {
      const items = this.rules.policyLabels.allows.get('id-box') ?? [];
      if (items.includes('large.example:443')) throw new Error('the map is full');
      this.inForce = items;
    };
    const enforcement = {
      ...{ redeclare, enforced: (identity: number) => ({ egress: identity !== 309 }) },
      requests: { setsOf: (identity: number) => this.sets.get(identity) ?? [] },
    };
    const list = () => [
      {},
      ...this.containers.all.map((owner) => ({ owner: { ...owner, former: this.former } })),
    ];
    return new Allows(
      {
        ...{
          ...this.rules,
          config: this.config,
          endpoints: this.containers,
          trace: (query) => this.trace(query),
        },
        datapath: { enforcement, endpoints: { list } },
        isProtected: () => this.isProtected,
        setDeadline: (time) => void (this.deadline = time),
        allEndpoints: async () => this.allEndpoints,
        traceInCluster: async (query) => this.trace(query),
        redirect: this.redirect,
        requests: { onRequest: this.onRequest, settled: async () => void (this.ofProxy = this.inForce) },
        files: {
          proxyVariables: () =>
            new Map([['id-box', [{ variable: 'HTTP_PROXY', host: 'proxy.example', port: 3128 }]]]),
        },
        learnedNames: {
          list: () => [
            { address: OF_A, name: 'a.example' },
            { address: OF_B, name: 'b.example' },
          ],
        },
        runtime: { namespaceOf: (sandbox) => (sandbox === 'sandbox 2' ? sandbox : undefined) },
        endConnections: (namespace, shouldEnd) => {
          const [, sockets] = Object.entries(this.sockets).find(([name]) => name === namespace)!;
          for (const [port, ends] of sockets) if (shouldEnd(...ends)) sockets.delete(port);
        },
      },
      this.table,
    );
  }
}

export function get(path: string, fields: Partial<RequestRecord> = {}): Pick<RequestRecord, 'request'> {
  return { request: { kind: 'http', method: 'GET', path, host: 'a.example', headers: [] }, ...fields };
}
