import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import {
  GRPCDeadlineExceededError,
  GRPCFailedPreconditionError,
  GRPCInvalidArgumentError,
  GRPCUnavailableError,
  type IOptions,
} from 'etcd3';
import { monotonicClock } from '../../core/index.ts';
import { clientOptions } from './etcd-store.ts';
import { Members } from './members.ts';

/** Returns the members that accept a request. */
async function accepting(members: Members, urls: readonly string[]): Promise<string> {
  const accepted: string[] = [];
  for (const url of urls)
    await members
      .policyOf(url)
      .execute(() => void accepted.push(url))
      .catch(() => {});
  return accepted.join();
}

test('sends all requests to the member of this host, and to others only after it has failed', async () => {
  const urls = ['a', 'b', 'c'];
  const members = new Members(urls, 'b');
  assert.equal(await accepting(members, urls), 'b');
  const fail = (): never => {
    throw new GRPCUnavailableError('down');
  };
  await assert.rejects(async () => members.policyOf('b').execute(fail));
  assert.equal(await accepting(members, urls), 'a,c');
  assert.equal(await accepting(new Members(urls, 'elsewhere'), urls), 'a,b,c');
});

/** Sends a request to a member that fails with this error. */
async function failAt(
  members: Members,
  url: string,
  error: Error = new GRPCUnavailableError('down'),
): Promise<void> {
  await assert.rejects(async () => members.policyOf(url).execute(() => Promise.reject(error)), error);
}

function stoppedClock(t: TestContext): { ms: number } {
  const clock = { ms: 100_000 };
  t.mock.method(monotonicClock, 'now', () => clock.ms);
  return clock;
}

test('the pause of a member doubles with each failure up to 30 seconds, and starts again after a success', async (t) => {
  const clock = stoppedClock(t);
  const members = new Members(['a', 'b']);
  for (const pause of [500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) {
    await failAt(members, 'a');
    clock.ms += pause - 1;
    assert.equal(await accepting(members, ['a', 'b']), 'b');
    clock.ms++;
  }
  assert.equal(await accepting(members, ['a']), 'a');
  await failAt(members, 'a');
  clock.ms += 500;
  assert.equal(await accepting(members, ['a']), 'a');
});

test('the member of this host gets requests again half a second after each failure', async (t) => {
  const clock = stoppedClock(t);
  const members = new Members(['a', 'b'], 'a');
  for (let round = 0; round < 3; round++) {
    await failAt(members, 'a');
    clock.ms += 500;
  }
  assert.equal(await accepting(members, ['b', 'a']), 'a');
});

test('requests go to the others while the member of this host is a learner of etcd 3.6', async (t) => {
  stoppedClock(t);
  const members = new Members(['a', 'b'], 'a');
  await failAt(members, 'a', new GRPCFailedPreconditionError('etcdserver: rpc not supported for learner'));
  assert.equal(await accepting(members, ['a', 'b']), 'b');
});

test('a member is not paused for a refusal, nor if all have failed', async (t) => {
  stoppedClock(t);
  const members = new Members(['a', 'b']);
  await failAt(members, 'a', new GRPCInvalidArgumentError('refused'));
  assert.equal(await accepting(members, ['a', 'b']), 'a,b');
  for (const url of ['a', 'b']) await failAt(members, url);
  assert.equal(await accepting(members, ['b']), 'b');
});

test('failing requests get a new connection, but leave each one two seconds to open', async (t) => {
  const clock = stoppedClock(t);
  const members = new Members(['a']);
  const isReplaced: boolean[] = [];
  for (const ms of [0, 1999, 1]) {
    const before = members.connection;
    clock.ms += ms;
    await failAt(members, 'a');
    isReplaced.push(members.connection !== before);
  }
  assert.deepEqual(isReplaced, [true, false, true]);
});

test('only watches require a leader, and only other calls have a deadline', () => {
  const { grpcOptions = {}, defaultCallOptions } = clientOptions({ urls: ['a'] });
  const headersOf = (path: string): string[][] => {
    const metadata = new Map<string, string>();
    grpcOptions['callInvocationTransformer']({ methodDefinition: { path }, metadata });
    return [...metadata];
  };
  assert.deepEqual(headersOf('/etcdserverpb.Watch/Watch'), [['hasleader', 'true']]);
  assert.deepEqual(headersOf('/etcdserverpb.KV/Range'), []);
  const optionsOf = defaultCallOptions as (call: { isStream: boolean }) => object;
  assert.deepEqual(
    [true, false].map((isStream) => Object.keys(optionsOf({ isStream }))),
    [[], ['deadline']],
  );
});

test('the client uses the certificates and the server name that it is given, and otherwise none', () => {
  const [authority, key, certificate] = [Buffer.from('a'), Buffer.from('k'), Buffer.from('c')];
  const tlsOf = ({ credentials, grpcOptions = {} }: IOptions): unknown[] => [
    credentials,
    Object.entries(grpcOptions).filter(([name]) => name.includes('ssl')),
  ];
  const certificates = { authority, key, certificate };
  assert.deepEqual(tlsOf(clientOptions({ urls: ['a'], certificates, serverName: 'etcd' })), [
    { rootCertificate: authority, privateKey: key, certChain: certificate },
    [['grpc.ssl_target_name_override', 'etcd']],
  ]);
  assert.deepEqual(tlsOf(clientOptions({ urls: ['a'] })), [undefined, []]);
});

test('the round trip is that of the slowest member in use, whatever a stream or one slow request takes', async (t) => {
  let now = 0;
  t.mock.method(monotonicClock, 'now', () => now);
  const members = new Members(['near', 'far'], 'near');
  const answer = (url: string, ms: number, result: object = { header: {} }): Promise<unknown> =>
    members.policyOf(url).execute(() => ((now += ms), result));
  await answer('near', 2);
  await answer('near', 900);
  await answer('near', 0, {});
  assert.equal(members.roundTripMs, 2);
  await failAt(members, 'near');
  await answer('far', 600);
  assert.equal(members.roundTripMs, 600);
  assert.equal(clientOptions({ urls: [] }, members).grpcOptions?.['grpc.keepalive_timeout_ms'], 8_000);
  await answer('near', 3);
  assert.equal(members.roundTripMs, 2);
});

test('a slow connection shows the distance of a member only until it has one', async (t) => {
  const slow = (seconds: string): Error =>
    new GRPCDeadlineExceededError(`Deadline exceeded after 3.000s,LB pick: ${seconds}s`);
  const [clock, members] = [stoppedClock(t), new Members(['a'], 'a')];
  await failAt(members, 'a', slow('2.400'));
  clock.ms += 60_000;
  await failAt(members, 'a', slow('0.003'));
  clock.ms += 60_000;
  assert.equal(members.roundTripMs, 800);
});
