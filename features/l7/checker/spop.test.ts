import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { answerFrame, type Handler, serveSpop } from './spop.ts';

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
/** The message `m` of stream 240, with null, true, the number 2288 and two bytes as its arguments a to d. */
const NOTIFY = hex('03 00000001 f000 07  016d 04  0161 00  0162 11  0163 04f08000  0164 0902ff00');
const ACK = hex('67 00000001 f000 07  010302 0178 08 0179');
const answerY: Handler = () => ({ x: 'y' });

function framed(frame: Buffer): Buffer {
  return Buffer.concat([Buffer.of(0, 0, 0, frame.length), frame]);
}

/** Resolves to all answers, and to whether the connection was closed. */
async function serve(chunks: Buffer[]): Promise<[Buffer, boolean]> {
  const written: Buffer[] = [];
  const connection = new Duplex({ read() {}, write: (chunk, _, done) => (written.push(chunk), done()) });
  serveSpop(connection, answerY);
  for (const chunk of chunks) connection.push(chunk);
  await turn();
  return [Buffer.concat(written), connection.destroyed];
}

test('a message gets its variables under its own IDs', () => {
  const answer = answerFrame(NOTIFY, (values) => {
    assert.deepEqual([...values.values()], [undefined, true, 2288, hex('ff00')]);
    return { x: 'y' };
  });
  assert.deepEqual(answer, ACK);
  assert.deepEqual(answerFrame(NOTIFY, () => ({ x: 'y'.repeat(2288) })).subarray(14, 17), hex('f08000'));
});

test('frames are answered in order however they are split, and a wrong one closes the connection', async () => {
  const two = Buffer.concat([framed(NOTIFY), framed(NOTIFY)]);
  for (let at = 1; at < two.length; at++)
    assert.deepEqual(await serve([two.subarray(0, at), two.subarray(at)]), [
      Buffer.concat([framed(ACK), framed(ACK)]),
      false,
    ]);
  const fragment = Buffer.from(NOTIFY).fill(0, 4, 5);
  for (const wrong of [
    framed(fragment),
    framed(NOTIFY.subarray(0, -1)),
    framed(hex('02 00000001 0000')),
    hex('7fffffff'),
  ])
    assert.deepEqual(await serve([wrong]), [Buffer.alloc(0), true]);
});

test('fuzzing: a damaged frame is answered or refused, and nothing else', async () => {
  const edits = fc.array(fc.tuple(fc.nat(NOTIFY.length - 1), fc.nat(255)), { maxLength: 4 });
  const property = fc.property(edits, fc.nat(4), (list, cut) => {
    const frame = Buffer.from(NOTIFY);
    for (const [at, byte] of list) frame[at] = byte;
    try {
      assert.ok([101, 103].includes(answerFrame(frame.subarray(0, frame.length - cut), answerY)[0]!));
    } catch (error) {
      assert.ok(error instanceof RangeError, String(error));
    }
  });
  await fc.assert(property, { numRuns: sized(1_000, 100_000) });
});

test("the answer to a greeting has HAProxy's frame size, but no more than the checker takes", () => {
  const sizeFor = (offer: string): string => {
    const offered = offer === '' ? [] : [Buffer.from('\x0emax-frame-size'), hex(`03${offer}`)];
    const answer = answerFrame(Buffer.concat([hex('01 00000001 0000'), ...offered]), answerY);
    assert.equal(answer[0], 101);
    return answer.toString('hex', answer.indexOf('size') + 'size'.length + 1, answer.indexOf('capab') - 1);
  };
  assert.equal(sizeFor('f08000'), 'f08000');
  assert.equal(sizeFor(''), sizeFor('f0ffff7f'));
});

test('a string is read like binary data, and a value of another type or another kind of frame is refused', () => {
  const withValue = (value: string): Buffer => hex(`03 00000001 0000 016d 01 0161 ${value}`);
  answerFrame(withValue('08 0179'), (values) => {
    assert.deepEqual(values.get('a'), Buffer.from('y'));
    return {};
  });
  assert.throws(() => answerFrame(withValue('06 0179'), answerY), /type of a value/);
  assert.throws(() => answerFrame(Buffer.from(NOTIFY).fill(2, 0, 1), answerY), /disconnects/);
});

test('an error of a connection only closes it', () => {
  const connection = new Duplex({ read() {} });
  serveSpop(connection, answerY);
  connection.emit('error', new Error('reset'));
  assert.equal(connection.destroyed, true);
});
