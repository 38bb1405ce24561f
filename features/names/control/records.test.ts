/** rules/dns-rules.test.ts has the records of denied and forwarded queries, with real policy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DROP_NAME_LIMIT, Listeners, UDP } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { DropReason } from '../../../bpf/index.ts';
import type { LoggedAnswer, LogRecord } from '../resolver/protocol.ts';
import { Records } from './records.ts';

type Options = ConstructorParameters<typeof Records>[0];

const [CLIENT, ADDRESS] = ['10.0.0.1', '198.51.100.1'];
const ENDS = {
  client: { address: CLIENT, port: 999 },
  server: { address: '192.0.2.53', port: 53 },
  protocol: UDP,
} as const;
const BLOCKED = { type: 'blocked', time: 5, ends: ENDS, name: 'ads.test', list: 'ads' } as const;
const ANSWER: LoggedAnswer = {
  ...{ type: 'learned', container: 'bot', number: 7, identity: 300, client: CLIENT },
  ...{ name: 'a.example', addresses: [ADDRESS], ttl: 60, written: [[ADDRESS, 5]] },
};

/** `handle` returns the calls that some records cause. */
function open({ isRunning = true, refused = [] as string[], isServing = true } = {}) {
  const [calls, unread]: [unknown[][], LogRecord[]] = [[], []];
  const note =
    (name: string) =>
    (...given: unknown[]) =>
      void calls.push([name, ...given]);
  const onAnswer = new Listeners<[name: string], Promise<void> | undefined>();
  const options = sketchOf<Options>({
    datapath: {
      endpoints: { withAddress: () => (isRunning ? { endpointId: 1 } : undefined) },
      enforcement: { named: { confirm: note('confirm') } },
    },
    reader: { read: (handle) => handle([...unread]) },
    seen: { drain: () => (note('drain')(), 0), report: note('report') },
    learnedNames: { add: (...given) => (note('add')(...given), refused), save: note('save'), onAnswer },
    publish: ({ reason, dnsName, destination, blockList }) =>
      note('publish')(reason, dnsName, blockList ?? destination),
    onLost: note('lost'),
  });
  const records = new Records(options);
  if (isServing) records.serve();
  const handle = (...batch: LogRecord[]): unknown[][] => {
    unread.splice(0, Infinity, ...batch);
    records.read();
    return calls.splice(0);
  };
  return { options, records, onAnswer, note, handle };
}

test('an answer is stored before its writes are confirmed and the proxy is prepared, and saved with its batch', () => {
  const { handle, onAnswer, note } = open();
  onAnswer.add(note('prepare'));
  assert.deepEqual(handle(ANSWER, { type: 'lost', count: 3 }), [
    ['drain'],
    ['add', 'a.example', [ADDRESS], 60, 'bot'],
    ['confirm', 'bot', { address: ADDRESS, container: 7, subject: 300 }, 5],
    ['prepare', 'a.example'],
    ['lost', 3],
    ['save'],
  ]);
});

test('a blocked name, and the first address over the limit, are reported unless the client has ended', () => {
  const published = (isRunning: boolean): unknown[] =>
    open({ isRunning, refused: [ADDRESS, '198.51.100.2'] })
      .handle(BLOCKED, ANSWER)
      .filter(([name]) => name === 'publish');
  assert.deepEqual(published(true), [
    ['publish', DropReason.DROP_BLOCKED_DOMAIN, 'ads.test', 'ads'],
    ['publish', DROP_NAME_LIMIT, 'a.example', ADDRESS],
  ]);
  assert.deepEqual(published(false), []);
});

test("a query is reported with the time of its answer, after the datapath's copies", (context) => {
  context.mock.timers.enable({ apis: ['Date'], now: 100_000 });
  context.mock.method(process.hrtime, 'bigint', () => 60_000_000_000n);
  const dns = { query: 'a.example', type: 'A', rcode: 0, addresses: [ADDRESS] };
  assert.deepEqual(open().handle({ type: 'answered', time: 1e9, ends: ENDS, dns, isOfDocker: true }), [
    ['drain'],
    ['report', { ...ENDS, dns, time: 41_000, monotonicTime: 1_000_000_000n }, true],
    ['save'],
  ]);
});

test('a malformed record does not stop its batch, and a failed read does not stop the next one', (context) => {
  const { handle, options } = open();
  const read = context.mock.method(options.reader, 'read');
  read.mock.mockImplementationOnce(() => assert.fail('the log cannot be read'));
  assert.deepEqual(handle(ANSWER), []);
  const batch = [null, { type: 'blocked' }, { type: 'lost', count: 1 }] as LogRecord[];
  assert.deepEqual(handle(...batch), [['drain'], ['lost', 1], ['save']]);
});

test('a listener that reads the log does not get the current batch again', () => {
  const { handle, records, onAnswer } = open();
  onAnswer.add(() => {
    records.read();
    return undefined;
  });
  assert.deepEqual(
    handle(ANSWER).map(([name]) => name),
    ['drain', 'add', 'confirm', 'save'],
  );
});

test('while the agent restores its state, addresses are stored at once, and flows wait for their consumers', () => {
  const { records, handle } = open({ isServing: false });
  assert.deepEqual(
    handle(BLOCKED, ANSWER).map(([name]) => name),
    ['drain', 'add', 'confirm', 'save'],
  );
  records.serve();
  assert.deepEqual(handle()[0], ['publish', DropReason.DROP_BLOCKED_DOMAIN, 'ads.test', 'ads']);
});
