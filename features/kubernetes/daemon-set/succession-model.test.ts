/** Nodes that fail, return and are replaced in a random order. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { type Pod, World } from './world.test-support.ts';

const NAMES = ['a', 'b', 'c', 'd', 'e'];
const TURN_SECONDS = 30;
const KINDS = ['cut off', 'switch off', 'start', 'delete', 'reset', 'wipe', 'change policy'] as const;

interface Event {
  kind: (typeof KINDS)[number];
  node: string;
  /** Turns of the pods until the next event. */
  turns: number;
}

class Run {
  readonly world: World;
  readonly #pods = new Map<string, Pod>();
  /** What each pod that runs waits for. */
  awaited = new Map<string, string | undefined>();
  /** Nodes that were deleted, and have not been ready since. weir does not wait for their data. */
  readonly #deleted = new Set<string>();
  /** Whether the etcd of a deleted node has run, which can give a former cluster its quorum back. */
  hasGhosts = false;

  constructor(nodes: string[]) {
    this.world = new World(...nodes);
    for (const node of nodes) this.start(node);
  }

  /** Switches a machine on, connects it, and gives it a node and a pod. */
  start(node: string): void {
    const { world } = this;
    this.hasGhosts ||= this.#deleted.has(node) && world.hosts.has(node);
    world.away.delete(node);
    world.withoutAgent.delete(node);
    if (!world.nodes.includes(node)) world.nodes.push(node);
    if (!this.#pods.has(node)) this.#pods.set(node, world.pod(node));
  }

  apply({ kind, node }: Event): void {
    const { world } = this;
    if (kind === 'start') return this.start(node);
    if (!world.nodes.includes(node)) return;
    if (kind === 'cut off') return void world.away.add(node);
    if (kind === 'change policy') return this.#isReady(node) ? world.changePolicy(node) : undefined;
    const hadPod = this.#pods.delete(node);
    if (kind === 'wipe') {
      world.wipe(node);
      if (hadPod) this.#pods.set(node, world.pod(node));
      return;
    }
    // after `kubeadm reset`, etcd still runs
    (kind === 'reset' ? world.withoutAgent : world.away).add(node);
    this.hasGhosts ||= kind === 'reset';
    if (kind === 'switch off') return;
    world.nodes = world.nodes.filter((other) => other !== node);
    this.#deleted.add(node);
  }

  /** Lets each pod take a turn, and checks what must always hold. */
  async turn(): Promise<void> {
    const { world } = this;
    const results = await world.run([...this.#pods.values()], TURN_SECONDS, TURN_SECONDS);
    this.awaited = new Map([...this.#pods.keys()].map((node, index) => [node, results[index]]));
    const ready = world.nodes.filter((node) => this.#isReady(node));
    const [cluster, ...others] = new Set(ready.flatMap((node) => world.hosts.get(node) ?? []));
    assert.deepEqual(others, [], 'the pods of two clusters are ready');
    for (const node of ready) if (world.works(node)) this.#deleted.delete(node);
    const newer = world.nodes.filter(
      (node) => !this.#deleted.has(node) && world.revision(node) > (cluster?.revision ?? Infinity),
    );
    assert.deepEqual(newer, [], 'nodes have a newer policy than the cluster');
  }

  /** Takes turns until all pods are ready, or for ten minutes. */
  async settle(): Promise<void> {
    for (let turns = 0; turns < 20; turns++) {
      await this.turn();
      if (this.world.nodes.every((node) => this.#isReady(node) && this.world.works(node))) return;
    }
  }

  #isReady(node: string): boolean {
    return this.awaited.has(node) && this.awaited.get(node) === undefined;
  }
}

const anyEvent = fc.record({
  kind: fc.constantFrom(...KINDS),
  node: fc.constantFrom(...NAMES),
  turns: fc.constantFrom(0, 0, 1, 2, 6),
});

async function play(size: number, events: Event[]): Promise<void> {
  const run = new Run(NAMES.slice(0, size));
  const { world } = run;
  await run.settle();
  await run.turn();
  world.changePolicy('a');
  for (const event of events) {
    run.apply(event);
    for (let turns = 0; turns < event.turns; turns++) await run.turn();
  }
  for (const node of world.nodes) run.start(node);
  await run.settle();
  // only an operator takes a node out of a cluster that has its quorum
  const kept = world.nodes.filter((node) => run.awaited.get(node)?.includes('leave --force') === true);
  if (run.hasGhosts) for (const node of kept.filter((each) => world.works(each))) world.hosts.delete(node);
  await run.settle();
  assert.deepEqual([...run.awaited.values()].filter(Boolean), [], 'pods are not ready');
  assert.ok(world.count() <= 1 && world.nodes.every((node) => world.works(node)));
}

test('after any failures the nodes end in one cluster with the newest policy, and never use two', async () => {
  const events = fc.array(anyEvent, { minLength: 3, maxLength: 10 });
  await fc.assert(fc.property(fc.integer({ min: 1, max: NAMES.length }), events, play), {
    numRuns: sized(200, 2_000, 10_000),
  });
});
