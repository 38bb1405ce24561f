import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from './folder.test-support.ts';
import { silentLog } from './log.ts';
import { UnfinishedCalls } from './unfinished-calls.ts';

const JOIN = 'NetworkDriver.Join';

/** A host on which the agent is started several times; `now` is its clock. */
class Host {
  readonly folder = temporaryFolder();
  now = 1_000_000;

  /** Starts the agent again. The unfinished calls of the previous process count as interrupted. */
  restart(): UnfinishedCalls {
    return new UnfinishedCalls({ folder: this.folder, log: silentLog, clock: { now: () => this.now } });
  }
}

test('returns the body of an interrupted call once, by its method', async () => {
  const host = new Host();
  const killed = host.restart();
  killed.begin(JOIN, '{"a":1}');
  killed.begin('NetworkDriver.Leave', '{"b":2}');
  killed.begin(JOIN, '{"c":3}')(); // finished
  const calls = host.restart();
  assert.equal(await calls.bodyOf(JOIN), '{"a":1}');
  assert.equal(await calls.bodyOf(JOIN), undefined);
  assert.equal(await calls.bodyOf('NetworkDriver.Leave'), '{"b":2}');
  assert.deepEqual(readdirSync(host.folder), []);
});

test('records a call from its complete HTTP request, until the call has finished', async () => {
  const host = new Host();
  const request = (body: string): Buffer =>
    Buffer.from(`POST /${JOIN} HTTP/1.1\r\nHost: \r\nContent-Length: 7\r\nAccept: */*\r\n\r\n${body}`);
  const killed = host.restart();
  killed.accept(request('{"a"'));
  killed.accept(request('{"b":2}'));
  killed.accept(request('{"c":3}'));
  killed.begin(JOIN, '{"b":2}')();
  assert.equal(await host.restart().bodyOf(JOIN), '{"c":3}');
  assert.deepEqual(readdirSync(host.folder), []);
});

test('returns no body if interrupted calls of one method differ and their responses matter', async () => {
  const host = new Host();
  const killed = host.restart();
  killed.begin(JOIN, '{"a":1}');
  killed.begin(JOIN, '{"b":2}');
  const calls = host.restart();
  assert.deepEqual(await Promise.all([calls.bodyOf(JOIN), calls.bodyOf(JOIN)]), [undefined, undefined]);
  assert.deepEqual(readdirSync(host.folder), [], 'no record is left that later calls could match');
});

test('returns all bodies of calls with an empty response, if all of them are retried', async () => {
  const host = new Host();
  const leave = 'NetworkDriver.Leave';
  const killed = host.restart();
  killed.begin(leave, '{"a":1}');
  killed.begin(leave, '{"b":2}');
  const calls = host.restart();
  const bodies = await Promise.all([calls.bodyOf(leave), calls.bodyOf(leave)]);
  assert.deepEqual(bodies.map(String).toSorted(), ['{"a":1}', '{"b":2}']);
  killed.begin(leave, '{"a":1}');
  killed.begin(leave, '{"b":2}');
  assert.equal(await host.restart().bodyOf(leave), undefined);
});

test('returns the body of each of several equal calls', async () => {
  const host = new Host();
  const killed = host.restart();
  killed.begin(JOIN, '{}');
  killed.begin(JOIN, '{}');
  const calls = host.restart();
  assert.deepEqual(await Promise.all([calls.bodyOf(JOIN), calls.bodyOf(JOIN)]), ['{}', '{}']);
});

test('returns no body if more calls are retried than recorded', async () => {
  const host = new Host();
  host.restart().begin(JOIN, '{"a":1}');
  const calls = host.restart();
  assert.deepEqual(await Promise.all([calls.bodyOf(JOIN), calls.bodyOf(JOIN)]), [undefined, undefined]);
});

test('returns no body for any method if a record is truncated', async () => {
  const host = new Host();
  host.restart().begin(JOIN, '{"a":1}');
  writeFileSync(join(host.folder, 'torn'), '{"method":"Net');
  assert.equal(await host.restart().bodyOf(JOIN), undefined);
});

test('records survive further restarts, until dockerd stops retrying', async () => {
  const host = new Host();
  host.restart().begin(JOIN, '{"a":1}');
  host.restart();
  host.now += 40_000;
  host.restart();
  host.now += 1_000;
  const calls = host.restart();
  assert.equal(await calls.bodyOf(JOIN), '{"a":1}');
  host.restart().begin(JOIN, '{"b":2}');
  host.restart();
  host.now += 61_000;
  assert.equal(await host.restart().bodyOf(JOIN), undefined);
});

test('close keeps the records of calls that still run', async () => {
  const host = new Host();
  const stopped = host.restart();
  const finish = stopped.begin(JOIN, '{"a":1}');
  stopped.close();
  finish();
  assert.equal(await host.restart().bodyOf(JOIN), '{"a":1}');
});
