/** Pods that meet in one Secret. test/lab/kubernetes-chart.long.test.ts has real agents and a real API server. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CommandError } from '../../../base/command/index.ts';
import { installedPath, yaml } from '../../../base/core/index.ts';
import { ApiError } from '../client/api.ts';
import { buildManifest } from '../install/access.ts';
import { Membership, type MembershipOptions } from './membership.ts';
import { Roster } from './roster.ts';

class World {
  now = 0;
  nodes: string[];
  /** The hosts whose agents are in a cluster, and the changes that they have made. */
  readonly hosts = new Set<string>();
  readonly changes: string[] = [];
  readonly #secret = { metadata: { resourceVersion: '1' }, data: {} as Record<string, string> };
  #token = 0;

  constructor(...nodes: string[]) {
    this.nodes = nodes;
  }

  pod(node: string): () => Promise<string | undefined> {
    const membership = this.membership(node);
    return async () => (await membership.enter()) ?? void (await membership.serve());
  }

  membership(node: string): Membership {
    return new Membership({
      node,
      address: node,
      agent: { call: async (name, request) => this.#call(node, name, request) } as MembershipOptions['agent'],
      roster: new Roster({ request: async (_, __, patch) => this.#request(patch) }, 'space', 'name'),
      listNodes: async () =>
        this.nodes.map((name) => ({
          name,
          addresses: [name],
          isReady: true,
          isControlPlane: name === 'master',
        })),
      admitsHosts: async (address) => this.hosts.has(address),
      now: () => this.now,
      log: () => {},
    });
  }

  /** Lets all pods take turns for a time. */
  async run(pods: (() => Promise<unknown>)[], seconds: number): Promise<void> {
    for (const end = this.now + seconds * 1000; this.now < end; this.now += 5_000)
      await Promise.all(pods.map((pod) => pod().catch((error) => assert.equal(error.code, 'JOIN_REFUSED'))));
  }

  expireTokens(): void {
    this.#token++;
  }

  #request(patch?: { metadata?: { resourceVersion?: string }; data?: object }): object {
    const { metadata, data } = this.#secret;
    if (patch === undefined) return structuredClone(this.#secret);
    if ((patch.metadata?.resourceVersion ?? metadata.resourceVersion) !== metadata.resourceVersion)
      throw new ApiError(409, 'conflict');
    for (const [key, value] of Object.entries(patch.data ?? {}))
      if (value === null) delete data[key];
      else data[key] = value;
    metadata.resourceVersion += '.';
    return {};
  }

  #call(host: string, name: string, { id, body }: { id?: string; body?: unknown } = {}): unknown {
    if (name === 'getCluster' && !this.hosts.has(host))
      throw new CommandError('', { code: 'CLUSTER_NOT_FOUND' });
    if (name === 'getCluster') return { managed: true };
    if (name === 'listNodes') return [{ name: host, local: true }];
    if (name === 'createToken') return { token: `${this.#token}` };
    if (name === 'joinCluster' && (body as { token: string }).token !== `${this.#token}`)
      throw new CommandError('', { code: 'JOIN_REFUSED' });
    if (name === 'evictMember') this.expireTokens();
    else this.hosts.add(host);
    return this.changes.push(`${name} ${id ?? host}`);
  }
}

async function formed(...nodes: string[]): Promise<[World, ...(() => Promise<unknown>)[]]> {
  const world = new World(...nodes);
  const pods = nodes.map((node) => world.pod(node));
  await world.run(pods, 20);
  return [world, ...pods];
}

test('nodes that start at once form one cluster, on the control plane if it has a node', async () => {
  assert.deepEqual((await formed('a', 'b', 'c'))[0].changes, [
    'createCluster a',
    'joinCluster b',
    'joinCluster c',
  ]);
  assert.deepEqual((await formed('a', 'master'))[0].changes, ['createCluster master', 'joinCluster a']);
});

test('a new node creates no second cluster while the members are silent, and replaces an expired token', async () => {
  const [world, a] = await formed('a');
  world.expireTokens();
  world.nodes.push('b');
  const b = world.pod('b');
  await world.run([b], 600);
  assert.deepEqual(world.changes, ['createCluster a']);
  await world.run([a!, b], 15);
  assert.deepEqual(world.changes, ['createCluster a', 'joinCluster b']);
});

test('a new node waits for the pod of a member that the Secret lacks', async () => {
  const world = new World('by-hand', 'new');
  world.hosts.add('by-hand');
  assert.match((await world.pod('new')()) ?? '', /by-hand, which is in a cluster/);
  await world.run([world.pod('new'), world.pod('by-hand')], 15);
  assert.deepEqual(world.changes, ['joinCluster new']);
});

test('a deleted node is evicted, also the keeper, unless it registers again soon', async () => {
  const [world, a, b] = await formed('a', 'b', 'c');
  world.changes.length = 0;
  world.nodes = ['a', 'b'];
  await world.run([a!, b!], 10);
  world.nodes = ['a', 'b', 'c'];
  await world.run([a!, b!], 60);
  assert.deepEqual(world.changes, []);
  world.nodes = ['b', 'c'];
  await world.run([b!], 120);
  assert.deepEqual(world.changes, ['evictMember a']);
});

test('a node that has lost its state is evicted before it joins again', async () => {
  const [world, a] = await formed('a', 'b');
  world.hosts.delete('b');
  await world.run([world.pod('b'), a!], 30);
  assert.deepEqual(world.changes.slice(2), ['evictMember b', 'joinCluster b']);
});

test('after the removal from all nodes, the first pod that returns creates a cluster at once', async () => {
  const [world] = await formed('a', 'b');
  world.hosts.clear();
  for (const node of world.nodes) await world.membership(node).resign();
  await world.run([world.pod('b')], 5);
  assert.deepEqual([...world.hosts], ['b']);
});

test('the chart has the version, the permissions and the definitions of weir kubernetes install', () => {
  const read = (path: string): string => readFileSync(installedPath(path), 'utf8');
  const objects = (text: string, kind: string): { rules?: object }[] =>
    yaml()
      .parseAllDocuments(text.replaceAll(/\{\{.*?\}\}/g, 'value'))
      .map((document) => document.toJS())
      .filter((object) => object.kind === kind);
  const [manifest, kind] = [buildManifest('node'), 'CustomResourceDefinition'];
  assert.deepEqual(objects(read('chart/crds/policies.yaml'), kind), objects(manifest, kind));
  assert.deepEqual(
    objects(read('chart/templates/account.yaml'), 'ClusterRole')[0]?.rules,
    objects(manifest, 'ClusterRole')[0]?.rules,
  );
  const [{ version }, chart] = [JSON.parse(read('package.json')), yaml().parse(read('chart/Chart.yaml'))];
  assert.deepEqual([chart.version, chart.appVersion], [version, version]);
});
