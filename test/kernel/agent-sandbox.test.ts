/** What a real agent does for sandboxes: ports of localhost, allows across its restart, and jobs. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { listeningSockets } from '../../base/kernel/index.ts';
import { Client, inside, Mirror } from '../lab/sockets.ts';
import { Crowd, type RunningMember } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';

await enterEmptyNamespace();
execFileSync('ip', ['link', 'set', 'lo', 'up']);

const LABELS = { 'weir.egress': 'host:8001/tcp, host:8003/tcp', 'weir.localhost': '8001,8002,8003' };

describe('a sandbox of an agent', () => {
  const crowd = new Crowd();
  let box: RunningMember, mirrors: Mirror[];
  const ask = async (port: number): Promise<string> => {
    using client = new Client(box.sandbox, '127.0.0.1', port);
    return await client.get('/');
  };
  const listening = (): number[] =>
    inside(box.sandbox, () => listeningSockets('tcp')).map(({ local }) => local.port);
  const hasRelays = (): boolean => [8001, 8002, 8003].every((port) => listening().includes(port));

  before(async () => {
    await crowd.start();
    await crowd.createNetwork();
    mirrors = [8001, 8002].map((port) => new Mirror(process, port, ['127.0.0.1']));
    await crowd.run(1, {});
    box = await crowd.run(0, LABELS);
    await until('the agent listens in the container', hasRelays);
  });
  after(async () => {
    for (const mirror of mirrors) mirror[Symbol.dispose]();
    await crowd[Symbol.asyncDispose]();
  });

  test("a port of weir.localhost leads to the host's loopback device only if a rule allows it, and has a flow", async () => {
    const flows = await crowd.monitor();
    assert.equal(await ask(8001), '200 127.0.0.1');
    for (const port of [8002, 8003]) assert.match(await ask(port), /^(closed|ECONNRESET|EPIPE)$/);
    assert.deepEqual(mirrors[1]?.seen, []);
    await eventually(() =>
      assert.ok(
        flows()
          .find((line) => line.includes('8001'))
          ?.includes(box.address),
      ),
    );
  });

  test('allows outlast the agent, except those that have expired, and the audit log has each change', async () => {
    const { name: id } = box;
    assert.deepEqual(
      (await crowd.client.call('listStarts')).map(({ container }) => container),
      ['c1', id],
    );
    await crowd.client.call('addAllows', { id, body: { rules: ['host:8002/tcp'], seconds: 3600 } });
    await crowd.client.call('addAllows', { id, body: { rules: ['host:8004/tcp'], seconds: 1 } });
    using open = new Client(box.sandbox, '127.0.0.1', 8002);
    assert.equal(await open.get('/'), '200 127.0.0.1');
    const closed = once(open.socket, 'close').catch(() => {});
    await crowd.stop('SIGTERM');
    await closed;
    await crowd.start();
    await until('the agent listens again', hasRelays);
    assert.equal(await ask(8002), '200 127.0.0.1');
    assert.deepEqual(await crowd.client.call('listStarts'), []);
    await until('one allow has expired', () => crowd.audited('allow.expire').length > 0);
    for (let times = 0; times < 2; times++) await crowd.client.call('removeAllows', { id });
    assert.doesNotMatch(await ask(8002), /^200/);
    assert.deepEqual(
      crowd.audited('allow.').map(({ event, rules, expiresAt }) => [event, rules, expiresAt !== undefined]),
      [
        ['allow.add', ['host:8002/tcp'], true],
        ['allow.add', ['host:8004/tcp'], true],
        ['allow.expire', ['host:8004/tcp'], false],
        ['allow.remove', ['host:8002/tcp'], false],
      ],
    );
  });

  test('the agent leaves its programs for DNS to the next one', async () => {
    const pinned = (folder: string): string =>
      readdirSync(join(crowd.pins, folder), { recursive: true }).join('\n');
    await eventually(() => assert.match(pinned('resolver'), /\/resolver_egress$/m));
  });

  test('a process in a container can neither add nor remove allows', async () => {
    for (const method of ['POST', 'DELETE']) {
      const options = {
        socketPath: crowd.apiSocket,
        method,
        path: `/v1/allows/${box.name}`,
        headers: { 'content-type': 'application/json' },
      };
      const body = method === 'POST' ? JSON.stringify({ rules: ['host:8002/tcp'] }) : '';
      const script = `http.request(${JSON.stringify(options)}, (answer) => answer.pipe(process.stdout)).end('${body}')`;
      assert.match(
        box.sandbox.run([process.execPath, '-e', script]).stdout,
        /a process in a container cannot change allows/,
      );
    }
  });

  test('the container of a job whose process has ended is cut off, while that of a running one is not', async () => {
    const options = { socketPath: crowd.apiSocket, method: 'PUT', path: '/v1/sandbox/jobs/c2' };
    execFileSync(process.execPath, [
      '-e',
      `http.request(${JSON.stringify(options)}, (answer) => answer.resume()).end()`,
    ]);
    await crowd.client.call('startJob', { id: 'c3' });
    crowd.canKill = true;
    await crowd.run(3, {});
    await crowd.run(2, {});
    await eventually(() => assert.deepEqual(crowd.killed, ['c2']));
    const identities = JSON.stringify(await crowd.client.call('listIdentities'));
    assert.match(identities, /weir:ended/);
    assert.deepEqual(await crowd.client.call('endJob', { id: 'c3' }), { container: 'c3', isStopped: true });
    assert.deepEqual(
      crowd.audited('sandbox.stop').map(({ container }) => container),
      ['c2', 'c3'],
    );
  });
});
