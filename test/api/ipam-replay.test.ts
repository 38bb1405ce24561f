/** Replays the IPAM requests that two versions of dockerd sent. */
import { test } from 'node:test';
import assert from 'node:assert/strict';
import type { RequestListener } from 'node:http';
import { PLUGIN_CONTENT_TYPE, pluginListener, silentLog } from '../../base/core/index.ts';
import { Ipam, createIpamDriver } from '../../ipam/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { newStoreFile } from '../../ipam/ipam.test-support.ts';
import { variants } from '../support/long.ts';
import { callPlugin } from './replay-server.ts';
import { DOCKER_VERSIONS, loadScenarios } from './traces.ts';
import type { RecordedAnswer, RecordedRequest, Scenario } from './traces.ts';

type Body = Record<string, unknown>;

/**
 * Expected errors. The recording plugin accepted more requests than weir. In addition, pools of earlier scenarios are
 * unknown.
 */
const EXPECTED = ['POOL_OVERLAP', 'IPAM_OPTION_UNKNOWN'];

const SHAPES: Record<string, string> = {
  'IpamDriver.GetCapabilities': 'RequiresMACAddress,RequiresRequestReplay',
  'IpamDriver.GetDefaultAddressSpaces': 'GlobalDefaultAddressSpace,LocalDefaultAddressSpace',
  'IpamDriver.RequestPool': 'Data,Pool,PoolID',
  'IpamDriver.RequestAddress': 'Address,Data',
  'IpamDriver.ReleaseAddress': '',
  'IpamDriver.ReleasePool': '',
};

/** Represents one recorded plugin. Translates the recorded pool IDs and addresses to those of weir. */
class Replay {
  readonly #file = newStoreFile();
  readonly #poolIds = new Map<string, string>();
  readonly #prefixes = new Map<string, string>();
  readonly #addresses = new Map<string, string>();
  /** Recorded pools that were requested and not released. */
  readonly openPools = new Set<string>();
  #store: Store | undefined;
  #app: RequestListener | undefined;
  ipam!: Ipam;

  async restart(): Promise<void> {
    await this.#store?.close();
    this.#store = await openEmbeddedStore({ file: this.#file, log: silentLog });
    this.ipam = await Ipam.open({
      store: this.#store,
      clusters: [
        { cidr: '10.210.0.0/16', subnetLength: 24 },
        { cidr: 'fd00:210::/48', subnetLength: 64 },
      ],
    });
    this.#app = pluginListener(createIpamDriver(this.ipam, { log: silentLog }));
  }

  async close(): Promise<void> {
    await this.#store?.close();
  }

  async send(recorded: RecordedRequest, answer: RecordedAnswer | undefined): Promise<void> {
    const sent = recorded.body === undefined ? '' : `${JSON.stringify(this.#translate(recorded.body))}\n`;
    const response = await callPlugin(this.#app!, recorded.method, sent);
    assert.equal(response.type, PLUGIN_CONTENT_TYPE);
    this.#checkResponse(recorded, response.status, response.body);
    this.#recordIds(recorded, (answer?.body ?? {}) as Body, response.body);
  }

  #translate(body: Body): Body {
    const changed: Body = { ...body };
    if ('AddressSpace' in body)
      changed['AddressSpace'] = String(body['AddressSpace']).endsWith('global') ? 'global' : 'local';
    if ('Pool' in body) changed['Pool'] = this.#prefixes.get(String(body['Pool'])) ?? body['Pool'];
    if ('PoolID' in body) changed['PoolID'] = this.#poolIds.get(String(body['PoolID'])) ?? body['PoolID'];
    if ('Address' in body)
      changed['Address'] =
        this.#addresses.get(`${String(body['PoolID'])} ${String(body['Address'])}`) ??
        this.#anyPool(String(body['Address']));
    return changed;
  }

  /** Swarm requests an address of its global pool in the local address space again. */
  #anyPool(address: string): string {
    for (const [key, own] of this.#addresses) if (key.endsWith(` ${address}`)) return own;
    return address;
  }

  #checkResponse(recorded: RecordedRequest, status: number, answer: Body): void {
    if (answer['Error'] !== undefined) return this.#checkError(recorded, status, answer['Error']);
    const { method, body } = recorded;
    assert.equal(status, 200);
    assert.equal(Object.keys(answer).toSorted().join(), SHAPES[method], method);
    const requested = body?.['Pool'] ?? '';
    if (requested !== '') assert.equal(answer['Pool'], this.#prefixes.get(String(requested)) ?? requested);
    if (method === 'IpamDriver.RequestAddress')
      assert.match(String(answer['Address']), /^(\d+(\.\d+){3}\/(32|\d\d)|fd00:[0-9a-f:]+\/(128|64))$/);
  }

  #checkError({ method, body, raw }: RecordedRequest, status: number, error: unknown): void {
    const what = `${method} ${raw}: ${String(error)}`;
    assert.ok(typeof error === 'string' && error !== '' && !error.includes('\n'), what);
    const code = /\[([A-Z0-9_]+)\]$/.exec(error)?.[1] ?? '';
    if (body === undefined) assert.deepEqual([status, code], [400, 'BAD_REQUEST']);
    else if (code === 'POOL_UNKNOWN') assert.ok(!this.#poolIds.has(String(body['PoolID'])), what);
    else assert.ok(status === 200 && EXPECTED.includes(code), what);
  }

  #recordIds({ method, body }: RecordedRequest, recorded: Body, own: Body): void {
    const poolId = String(body?.['PoolID']);
    if (method === 'IpamDriver.RequestPool') this.#recordPool(body?.['Pool'] === '', recorded, own);
    if (
      method === 'IpamDriver.RequestAddress' &&
      own['Address'] !== undefined &&
      recorded['Address'] !== undefined
    ) {
      this.#addresses.set(`${poolId} ${bare(recorded['Address'])}`, bare(own['Address']));
    }
    if (method === 'IpamDriver.ReleasePool') this.openPools.delete(poolId);
  }

  /** A pool that the recording plugin rejected but weir accepts is never released, because Docker did not get it. */
  #recordPool(isAny: boolean, recorded: Body, own: Body): void {
    const id = recorded['PoolID'] ?? own['PoolID'];
    if (typeof id === 'string') this.openPools.add(id);
    if (typeof recorded['PoolID'] !== 'string') return;
    if (own['PoolID'] !== undefined) this.#poolIds.set(recorded['PoolID'], String(own['PoolID']));
    if (isAny) this.#prefixes.set(String(recorded['Pool']), String(own['Pool']));
  }
}

function bare(address: unknown): string {
  return String(address).replace(/\/\d+$/, '');
}

/**
 * Sends all requests of a scenario, to one instance of weir per recorded plugin. Reopens the store before the request
 * `restartAt`.
 */
async function replay(
  scenario: Scenario,
  restartAt: number,
): Promise<{ replays: Replay[]; requests: number }> {
  const replays = new Map<string, Replay>();
  let requests = 0;
  for (const line of scenario.lines) {
    if (line.kind !== 'request' || !line.method.startsWith('IpamDriver.')) continue;
    const answer = scenario.lines.find(
      (other): other is RecordedAnswer =>
        other.kind === 'answer' && other.n === line.n && other.plugin === line.plugin,
    );
    const at = replays.get(line.plugin) ?? new Replay();
    if (!replays.has(line.plugin) || requests === restartAt) await at.restart();
    replays.set(line.plugin, at);
    await at.send(line, answer);
    requests++;
  }
  return { replays: [...replays.values()], requests };
}

for (const version of variants(DOCKER_VERSIONS)) {
  test(`dockerd ${version}: every recorded IPAM request gets a valid response, and nothing is leaked`, async (t) => {
    let sent = 0;
    for (const [index, scenario] of loadScenarios(version).entries()) {
      await t.test(scenario.name, async () => {
        const { replays, requests } = await replay(scenario, 3 + (index % 17));
        sent += requests;
        for (const at of replays) {
          if (at.openPools.size === 0) assert.deepEqual(at.ipam.addresses(), []);
          if (at.openPools.size === 0) assert.deepEqual(at.ipam.list(), []);
          await at.close();
        }
      });
    }
    assert.ok(sent > 800, `${sent} requests`);
  });
}
