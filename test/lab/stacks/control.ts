/**
 * Runs each test of a Compose stack with weir's driver. With `--long`, two more hosts run the unchanged stack on Docker's
 * bridges: one without weir, for comparison, and one with weir's rules on bridges.
 */
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { isLong, withLong, type WithLong } from '../lab-test.ts';
import { allAdmitted } from '../bridge-lab.ts';
import { DRIVER, PLUGIN_FOLDER } from '../driver.ts';
import { LabHost } from '../host.ts';
import { Lan } from '../lan.ts';
import type { LabNamespace } from '../namespace.ts';
import { importImages } from './images.ts';
import { Stack } from './stack.ts';

export interface StackContext {
  stack: Stack;
  host: LabHost;
  /** A machine without Docker on the host's LAN, which is the host's default gateway. */
  neighbour: LabNamespace;
}

type Body = (context: StackContext, test: TestContext) => Promise<void>;
type StackTest = (title: string, body: Body) => void;

export interface StackTests {
  /** Runs a test that must pass on Docker's bridge and on weir. */
  test: WithLong<StackTest>;
  /** Runs a test that passes on Docker's bridge but not on weir: a difference that docs/reference/docker.md describes. */
  testBridge: StackTest;
  /** Runs a test that passes on weir but not always on Docker's bridge. */
  testWeir: WithLong<StackTest>;
}

/** Addresses on each host's LAN. */
export const HOST = '192.168.77.1';
export const NEIGHBOUR = '192.168.77.9';

/** How a host uses weir. */
type Use = 'none' | 'bridges' | 'driver';

/** One of the hosts, with the stacks that its tests have started. */
class Side implements AsyncDisposable {
  readonly title: string;
  readonly #name: string;
  readonly #use: Use;
  readonly #stacks = new Map<string, Promise<Stack>>();
  #lan: Lan | undefined;
  #host: LabHost | undefined;
  #neighbour: LabNamespace | undefined;

  constructor(title: string, name: string, use: Use) {
    this.title = title;
    this.#name = name;
    this.#use = use;
  }

  async start(): Promise<void> {
    const segment = await Lan.start(`${this.#name}-lan`);
    this.#lan = segment;
    this.#neighbour = await segment.neighbour(`${this.#name}-neighbour`, `${NEIGHBOUR}/24`);
    const lan = { segment, address: `${HOST}/24`, gateway: NEIGHBOUR };
    this.#host = await LabHost.start({ name: this.#name, lan });
    await importImages(this.#host);
    if (this.#use !== 'none') await this.#host.agent(this.#use === 'bridges' ? ['--bridges', 'on'] : []);
  }

  async run(file: string, body: Body, context: TestContext): Promise<void> {
    const [host, neighbour] = [this.#host, this.#neighbour];
    if (host === undefined || neighbour === undefined) throw new Error('the host is not running');
    try {
      const stack = await this.#stack(host, file);
      if (this.#use === 'bridges') await allAdmitted(host);
      await body({ stack, host, neighbour }, context);
    } catch (error) {
      if (this.#use !== 'none') console.error(`--- agent\n${host.agentLog()}\n---`);
      throw error;
    }
  }

  /** Returns the stack of a Compose file. The first call starts it. */
  #stack(host: LabHost, file: string): Promise<Stack> {
    const started =
      this.#stacks.get(file) ?? Stack.up(host, file, this.#use === 'driver' ? DRIVER : undefined);
    this.#stacks.set(file, started);
    return started;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#host?.[Symbol.asyncDispose]();
    await this.#lan?.[Symbol.asyncDispose]();
  }
}

function define(title: string, sides: Side[], file: string, body: Body): void {
  if (sides.length === 0) return;
  test(title, { concurrency: true }, async (context) => {
    await Promise.all(sides.map((side) => context.test(side.title, (own) => side.run(file, body, own))));
  });
}

/**
 * Starts the hosts before the tests of this file and stops them afterwards. Returns a function from a Compose file to
 * its tests.
 */
export function controlled(name: string): (file: string) => StackTests {
  const control = isLong ? [new Side("on Docker's bridge", `${name}-bridge`, 'none')] : [];
  if (isLong && PLUGIN_FOLDER === '')
    control.push(new Side("on Docker's bridge with weir", `${name}-both`, 'bridges'));
  const weir = new Side('on weir', `${name}-weir`, 'driver');
  const sides = [...control, weir];
  before(async () => {
    await Promise.all(sides.map((side) => side.start()));
  });
  after(async () => {
    await Promise.all(sides.map((side) => side[Symbol.asyncDispose]()));
  });
  return (file) => ({
    test: withLong<StackTest>((title, body) => define(title, sides, file, body)),
    testBridge: (title, body) => define(title, control, file, body),
    testWeir: withLong<StackTest>((title, body) => define(title, [weir], file, body)),
  });
}
