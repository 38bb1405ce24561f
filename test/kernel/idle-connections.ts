/** Idle TCP connections between two sandboxes, held by the program idle.c. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { Sandbox } from './sandbox.ts';

const SOURCE = fileURLToPath(new URL('../../../test/kernel/idle.c', import.meta.url));

export interface Route {
  from: Sandbox;
  to: Sandbox;
  address: string;
  port: number;
}

export class IdleConnections {
  readonly #folder = temporaryFolder();
  readonly #program = join(this.#folder, 'idle');
  readonly #checks: (() => Promise<number>)[] = [];

  constructor() {
    execFileSync('gcc', ['-O2', '-o', this.#program, SOURCE]);
  }

  /** Opens up to 10,000 connections. They end with the sandboxes. */
  async open({ from, to, address, port }: Route, count: number): Promise<void> {
    const target = [String(port), String(count)];
    const server = to.start([this.#program, 'serve', ...target], ['pipe', 'pipe', 'inherit']);
    const lines = createInterface({ input: server.stdout! })[Symbol.asyncIterator]();
    assert.equal((await lines.next()).value, 'up');
    from.start([this.#program, 'open', address, ...target]);
    assert.equal((await lines.next()).value, 'open');
    this.#checks.push(async () => {
      server.stdin!.write('\n');
      return Number((await lines.next()).value);
    });
  }

  /** Lets the servers send on each connection, once. Returns the number of replies. */
  async continuing(): Promise<number> {
    let sum = 0;
    for (const check of this.#checks.splice(0)) sum += await check();
    return sum;
  }
}
