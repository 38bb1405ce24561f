import assert from 'node:assert/strict';
import { test } from 'node:test';
import { answerWithAll, answerWithName } from './answer.ts';
import { readAnswer, parseQuestion } from './message.ts';

const [A, MX, AAAA] = [1, 15, 28];
const FOUR = ['10.0.0.1', '10.0.0.2', '10.0.0.3', '10.0.0.4'];

function ask(type: number, all: string[], isDatagram = true) {
  const text = `\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x03api\0\0${String.fromCharCode(type)}\0\x01`;
  const response = answerWithAll(Buffer.from(text, 'latin1'), all, isDatagram)!;
  const { addresses, ttl } = readAnswer(response, parseQuestion(response)!);
  assert.equal(response.readUInt16BE(6), addresses.length);
  return { addresses, ttl, size: response.length, isTruncated: (response[2]! & 2) !== 0 };
}

test('answers with all addresses of the requested family, valid for a second', () => {
  const all = [...FOUR, 'fd00::1'];
  assert.deepEqual(ask(A, all).addresses.toSorted(), FOUR);
  assert.deepEqual(ask(AAAA, all), { addresses: ['fd00::1'], ttl: 1, size: 49, isTruncated: false });
  assert.deepEqual(ask(MX, all).addresses, []);
});

test('each address is the first one of some answers', () => {
  const first = new Set(Array.from({ length: 200 }, () => ask(A, FOUR).addresses[0]));
  assert.deepEqual(first, new Set(FOUR));
});

test('a datagram has the addresses that fit and the truncation flag, and TCP has more', () => {
  const many = Array.from({ length: 5000 }, (_, i) => `10.0.${i >> 8}.${i & 0xff}`);
  const summary = (count: number, isDatagram: boolean): unknown[] => {
    const { addresses, size, isTruncated } = ask(A, many.slice(0, count), isDatagram);
    return [new Set(addresses).size, size, isTruncated];
  };
  assert.deepEqual(summary(30, true), [30, 501, false]);
  assert.deepEqual(summary(31, true), [30, 501, true]);
  assert.deepEqual(summary(1000, false), [1000, 16_021, false]);
  assert.deepEqual(summary(5000, false), [4094, 65_525, false]);
});

test('a reverse lookup gets one PTR record, unless the name is not valid in DNS', () => {
  const query = (type: string): Buffer =>
    Buffer.from(`\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x04arpa\0\0${type}\0\x01`, 'latin1');
  const response = answerWithName(query('\x0c'), 'db.shop')!;
  assert.equal(response.readUInt16BE(6), 1);
  assert.equal(response.toString('latin1', 22), '\xc0\x0c\0\x0c\0\x01\0\0\0\x01\0\x09\x02db\x04shop\0');
  assert.equal(answerWithName(query('\x01'), 'db.shop'), undefined);
  for (const name of [`${'a'.repeat(64)}.shop`, 'a..shop', `${'a.'.repeat(130)}shop`])
    assert.equal(answerWithName(query('\x0c'), name), undefined);
});
