/** The expected bytes follow Kafka's protocol guide, so that a fault of both encoder and decoder shows. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Decoder, Malformed, type Structure } from './decode.ts';
import { Encoder } from './encode.ts';
import { type Layout, parseFields } from './layout.ts';

const bytes = (hex: string): Buffer => Buffer.from(hex.replaceAll(' ', ''), 'hex');
const layout = (text: string, isFlexible = false): Layout => ({ fields: parseFields(text, 0), isFlexible });

function encoded(fields: Layout, structure: Structure): Buffer {
  const frame = new Encoder(29).write(fields, structure).frame();
  assert.equal(frame.readInt32BE(), frame.length - 4);
  return frame.subarray(4);
}

test('each type has its bytes in old and in flexible versions, and is read back', () => {
  const long = '61'.repeat(600);
  const cases: [type: string, value: Structure[string], old: string, flexible?: string][] = [
    ['i8', -2, 'fe'],
    ['i16', 258, '0102'],
    ['i32', -1, 'ffffffff'],
    ['i64', bytes('0102030405060708'), '0102030405060708'],
    ['string', 'a\xe9', '0002 61e9', '03 61e9'],
    ['string', 'a'.repeat(600), `0258 ${long}`, `d904 ${long}`],
    ['string', null, 'ffff', '00'],
    ['bytes', bytes('ff01'), '00000002 ff01', '03 ff01'],
    ['bytes', null, 'ffffffff', '00'],
    ['i32s', bytes('00000001 00000002'), '00000002 00000001 00000002', '03 00000001 00000002'],
    ['[b:i8]', [{ b: 1 }, { b: 2 }], '00000002 01 02', '03 0100 0200'],
    ['<b:i8>', [{ b: 1 }, { b: 2 }], '00000002 01 02', '03 01 02'],
    ['[b:i8]', null, 'ffffffff', '00'],
    [
      '<b:i16>',
      Array.from({ length: 300 }, () => ({ b: 1 })),
      `0000012c ${'0001'.repeat(300)}`,
      `ad02 ${'0001'.repeat(300)}`,
    ],
    ['[]', Array.from({ length: 300 }, () => ({})), '0000012c', `ad02 ${'00'.repeat(300)}`],
  ];
  for (const [type, a, old, flexible = old] of cases)
    for (const [fields, expected] of [
      [layout(`a:${type}`), old],
      [layout(`a:${type}`, true), `${flexible} 00`],
    ] as const) {
      assert.deepEqual(encoded(fields, { a }), bytes(expected), type);
      assert.deepEqual(new Decoder(bytes(expected), 0, 300).read(fields), { a }, type);
    }
});

test('a missing value is the error, zero, minus one, empty or null, depending on its field', () => {
  const expected = {
    error: '001d',
    'throttle zero:i16 bool uuid': '00'.repeat(4 + 2 + 1 + 16),
    'i16 i64': 'ff'.repeat(2 + 8),
    'string bytes [i8]': '0000 00000000 00000000',
    'string? [i8]?': 'ffff ffffffff',
  };
  for (const [text, hex] of Object.entries(expected))
    assert.deepEqual(encoded(layout(text), {}), bytes(hex), text);
  assert.deepEqual(encoded(layout('error a:string?'), { error: 1, a: 'a' }), bytes('0001 0001 61'));
});

test('tagged fields are kept as they are', () => {
  const [fields, sent] = [layout('a:[b:i8]', true), bytes('03 07 02 0001aa 0502bbcc 08 00 00')];
  const structure = new Decoder(sent, 0, 9).read(fields);
  assert.deepEqual(structure, { a: [{ b: 7, tags: bytes('02 0001aa 0502bbcc') }, { b: 8 }] });
  assert.deepEqual(encoded(fields, structure), sent);
});

test('a message is malformed if it ends early, or has lengths that a broker would read otherwise', () => {
  const cases = [
    ['a:i32', '000000', 'it ends too early'],
    ['a:bytes', '03 00', 'it ends too early'],
    ['a:string', `818002 ${'00'.repeat(0x8000)}`, 'a string is too long'],
    ['a:bytes', '8080808008', 'a length is too large'],
    ['a:bytes', '808080808000', 'a length is too large'],
    ['a:<b:i8>', '04 010203', 'its lists have too many entries'],
    ['a:[]', '02 02 0000 0000', 'its lists have too many entries'],
  ];
  for (const [text = '', hex = '', message] of cases)
    assert.throws(() => new Decoder(bytes(hex), 0, 2).read(layout(text, true)), new Malformed(message));
});

test('a version has only the fields that are for it', () => {
  const names = [0, 1, 2, 3].map((version) =>
    parseFields('a:i8 b:i8@1 c:[d:i8]@2+ e:i8@1-2', version)
      .map(({ name }) => name)
      .join(''),
  );
  assert.deepEqual(names, ['a', 'abe', 'ace', 'ac']);
});
