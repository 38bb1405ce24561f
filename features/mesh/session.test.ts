import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Link } from '../../cluster/index.ts';
import { Session } from './session.ts';

/** Returns a session on a link in memory. `steps` has the types of its messages but beats, and what else it does. */
function openSession(context: TestContext) {
  const [incoming, steps] = [new PassThrough({ objectMode: true }), [] as string[]];
  const state = { now: 0, buffered: 0 };
  context.mock.method(monotonicClock, 'now', () => state.now);
  const link = sketchOf<Link>({
    get buffered() {
      return state.buffered;
    },
    messages: () => incoming,
    send: (message) => void steps.push((message as { type: string }).type),
    keepAlive: () => {},
    end: () => void steps.push('end of link'),
    close: () => void steps.push('close'),
  });
  const session: Session = new Session(link, {
    beat: () => ({ node: 'a' }),
    snapshot: () => [],
    onBeat: () => {},
    onDelivery: () => {},
    onFarewell: async () => {
      steps.push('remove');
      session.close();
    },
  });
  const receive = async (...messages: object[]): Promise<void> => {
    for (const message of messages) incoming.write(message);
    await nextTurn();
  };
  const stepsSoFar = (): string[] => steps.splice(0).filter((step) => step !== 'beat');
  return { session, state, incoming, receive, stepsSoFar };
}

test('a farewell is answered after the other cluster was removed, although that closes its sessions', async (context) => {
  const { receive, stepsSoFar } = openSession(context);
  await receive({ type: 'farewell' });
  assert.deepEqual(stepsSoFar(), ['remove', 'gone', 'end of link']);
});

for (const answers of [[], [{ type: 'gone' }]])
  test(`a farewell ${answers.length > 0 ? 'with' : 'without'} an answer resolves to whether it has worked`, async (context) => {
    const { session, incoming, receive, stepsSoFar } = openSession(context);
    const isGone = session.farewell();
    await receive(...answers);
    incoming.end();
    assert.deepEqual([await isGone, stepsSoFar()], [answers.length > 0, ['farewell']]);
  });

test('a second snapshot waits for a second, and the session asks for beats while anything is left to send', async (context) => {
  const { session, state, receive, stepsSoFar } = openSession(context);
  await receive({ type: 'beat', node: 'b', everySeconds: 8 }, { type: 'subscribe' }, { type: 'subscribe' });
  assert.deepEqual([session.beat(), stepsSoFar()], [true, ['begin', 'end']]);
  state.now = 1_000;
  assert.deepEqual([session.beat(), stepsSoFar()], [false, ['begin', 'end']]);
  state.buffered = 1;
  assert.equal(session.beat(), true);
});
