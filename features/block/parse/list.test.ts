import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { describeError, UserError } from '../../../base/core/index.ts';
import { longTest } from '../../../base/core/long.test-support.ts';
import { countTurns } from '../../../base/core/turns.test-support.ts';
import { FOREVER } from '../entries.ts';
import { prefixText } from '../prefix.ts';
import { MAX_JSON } from './line-reader.ts';
import { parseList } from './list.ts';

async function entriesOf(file: string | Buffer, chunkSize = 65_536): Promise<string[]> {
  const bytes = Buffer.from(file);
  const chunks = Array.from({ length: Math.ceil(bytes.length / chunkSize) }, (_, i) =>
    bytes.subarray(i * chunkSize, (i + 1) * chunkSize),
  );
  return Array.from(await parseList({ name: 'f', chunks }, FOREVER), ([prefix]) => prefixText(prefix));
}

const TWO = ['192.0.2.7', '198.51.100.0/24'];
const PLAIN = '# für alle\r\n192.0.2.7\r\n\r\n198.51.100.0/24';
const FORMATS: Record<string, string | Buffer> = {
  'Spamhaus DROP': '; Spamhaus DROP List\n192.0.2.7/32 ; SBL1\n198.51.100.0/24;SBL2\n',
  'Spamhaus as JSON':
    '{"cidr":"192.0.2.7/32","sblid":"SBL1"}\n{"cidr":"198.51.100.0\\/24"}\n{"type":"metadata","records":2}\n',
  'further columns': '192.0.2.7\t10\n  198.51.100.0/24   # US AS64496 192.0.2.9\n',
  'a remark after a dash': '192.0.2.7 - bad bot\n198.51.100.0/24 - 2024\n',
  'CSV without a header': '"192.0.2.7","US",100\n198.51.100.0/24,DE,90\n',
  'CSV with a header': 'ipAddress,countryCode\n192.0.2.7,US\n198.51.100.0/24,DE\n',
  'CSV with the address in a later column':
    '"seen, first";"dst_ip";port\n"May 1, 2026";"192.0.2.7";443\n;198.51.100.0/24;80\n',
  'CRLF and a byte order mark': `\uFEFF${PLAIN}`,
  'joined files with byte order marks': '\uFEFF192.0.2.7\n\uFEFF198.51.100.0/24\n',
  'CR alone': '192.0.2.7\r198.51.100.0/24\r',
  'Latin-1 in a comment': Buffer.from(PLAIN, 'latin1'),
  'UTF-16LE': Buffer.from(`\uFEFF${PLAIN}`, 'utf16le'),
  'UTF-16LE without a mark': Buffer.from(PLAIN, 'utf16le'),
  'UTF-16BE': Buffer.from(`\uFEFF${PLAIN}`, 'utf16le').swap16(),
  ranges: '192.0.2.7-192.0.2.7\n198.51.100.0 - 198.51.100.255 , 000 , name\n',
  'a range with a typographic dash': '192.0.2.7\n198.51.100.0 – 198.51.100.255\n',
  'the columns of DShield':
    '#\nStart\tEnd\tNetblock\tAttacks\n192.000.002.007\t192.000.002.007\t32\t9\n198.51.100.0\t198.51.100.255\t24\t5\tAS, Inc.\tUS\n',
  P2P: '# list\n[x] Name: a, b:192.0.2.7-192.0.2.7\n3Com #2:198.51.100.0-198.51.100.255\n',
  "Tor's exit addresses":
    'ExitNode 0011BD\nPublished 2026-01-01 10:00:00\nLastStatus 2026-01-01 11:00:00\nExitAddress 192.0.2.7 2026-01-01 11:05:00\n198.51.100.0/24\n',
  'CSV with empty rows': 'name,ip\n,\na,192.0.2.7\n"",""\nb,198.51.100.0/24\n,,\n',
  'JSON with nested arrays': JSON.stringify(
    {
      version: '1.2.3.4',
      keys: ['a'],
      result: { v4: ['192.0.2.7'], more: [['198.51.100.0', '198.51.100.255']] },
    },
    null,
    2,
  ),
  'JSON with the entry in a later key':
    '{"id":1,"cidr":"192.0.2.7/32"}\n[{"region":"x","ip_prefix":"198.51.100.0/24","network":"198.0.0.0/8"}]',
  'UTF-16BE without a mark': Buffer.from(PLAIN, 'utf16le').swap16(),
  'a remark that is the title of a column': '192.0.2.7,ip\n198.51.100.0/24,range\n',
  'CSV with comments': 'name;ip\n# a;192.0.2.9\n; a note\na;192.0.2.7\n;198.51.100.0/24\n',
  'CSV with brackets in a row': 'name,ip\n[a],192.0.2.7\n{b},198.51.100.0/24\n',
  'an empty JSON array': '[ ]\n192.0.2.7\n198.51.100.0/24',
  'JSON with null and numbers': '{"a":null,"b":[1,null,"192.0.2.7",{"ip":"198.51.100.0/24"}]}',
  'JSON with ranges as texts': '["192.0.2.7","198.51.100.0 - 198.51.100.255"]',
  'JSON with the ends of ranges':
    '[{"first":"192.0.2.7","last":"192.0.2.7"},{"start_ip":"198.51.100.0","end_ip":"198.51.100.255"}]',
  'JSON with times beside the entries':
    '[{"first":"2026","last":"192.0.2.9","ip":"192.0.2.7"},{"from":"192.0.2.9","to":5,"cidr":"198.51.100.0/24"}]',
  'JSON with other values under the title of an entry':
    '[{"network":"tor","range":1.5,"ip":"192.0.2.7"},{"address":["198.51.100.0/24"]}]',
  'JSON with an address and a prefix in one array': '[["192.0.2.7","198.51.100.0/24"]]',
  'JSON with three addresses in one array': '[["192.0.2.7","192.0.2.7","192.0.2.7"]]\n198.51.100.0/24',
  'JSON with arrays of both kinds': '[["192.0.2.7","192.0.2.7"],["198.51.100.0/24"],"ab"]',
  'JSON with a document in one of its lines': '[\n{"ip":"192.0.2.7"}\n,\n"198.51.100.0/24"\n]',
  'host bits and duplicates': '198.51.100.77/24\n192.0.2.7\n::ffff:192.0.2.7\n198.51.100.0/24\n',
};

for (const [name, file] of Object.entries(FORMATS))
  test(`reads a list with ${name}, however it is split`, async () => {
    for (const chunkSize of [1, 3, 1000]) assert.deepEqual(await entriesOf(file, chunkSize), TWO);
  });

test('a range becomes the fewest prefixes', async () => {
  assert.deepEqual(await entriesOf('192.0.2.1-192.0.2.8\n2001:DB8::-2001:db8::1:0'), [
    ...['192.0.2.1', '192.0.2.2/31', '192.0.2.4/30', '192.0.2.8'],
    ...['2001:db8::/112', '2001:db8::1:0'],
  ]);
  assert.deepEqual(await entriesOf('0.0.0.0-255.255.255.255'), ['0.0.0.0/0']);
});

test('takes the first entry of each family from an object of JSON', async () => {
  const file = '{"ipv6":"2001:db8::7","ip":"192.0.2.7","network":"192.0.2.0/24","prefix":"2001:db8::/32"}';
  assert.deepEqual(await entriesOf(file), ['192.0.2.7', '2001:db8::7']);
});

test('a file without entries is empty', async () => {
  for (const file of ['', '#', '\n', '[]', 'ip\n']) assert.deepEqual(await entriesOf(file), []);
});

test('a failure of the download is not reported as a wrong line', async () => {
  for (const failure of [new Error('aborted'), new UserError('BAD_REQUEST', 'too large')]) {
    const chunks = (function* () {
      yield Buffer.from('192.0.2.7\n');
      throw failure;
    })();
    await assert.rejects(parseList({ name: 'f', chunks }, FOREVER), (error) => error === failure);
  }
});

test('stops reading a line that does not end', async () => {
  for (const [start, reason] of [
    ['1', /the line has more than/],
    ['[', /the JSON has more than/],
  ] as const) {
    const chunks = (function* () {
      yield Buffer.alloc(MAX_JSON + 1, start);
      assert.fail('it reads on');
    })();
    await assert.rejects(parseList({ name: 'f', chunks }, FOREVER), reason);
  }
});

const WRONG: [string | Buffer, RegExp][] = [
  ['192.0.2.7\r\n\r\n192.0.2.256\r\n', /^f, line 3: "192.0.2.256" is not an address/],
  ['192.0.2.7\nip', /line 2: "ip"/],
  ['<!DOCTYPE html>\n<html>', /line 1: .*web page/],
  ['Too many requests, try later', /line 1: "Too"/],
  ['{"errors":[{"detail":"limit"}]}', /line 1/],
  [gzipSync('192.0.2.7\n'), /line 1: .*unpack/],
  ['192.0.2.9-192.0.2.1', /is not a range/],
  ['192.0.2.9-2001:db8::1', /is not a range/],
  ['{\n"a": ["192.0.2.7",', /line 2: the JSON is incomplete/],
  ['["192.0.2.7", "192.0.2.300"]', /line 1: "192.0.2.300"/],
  ['192.0.2.0\t192.0.2.255\t25', /is followed by "192.0.2.255"/],
  ['192.0.2.0 255.255.255.0', /is followed by/],
  ['x', /line 1: "x" .*write 192/],
  ['x'.repeat(51), /"x{50}\.{3}" is not/],
  ['192.0.2.1-x', /is not an address/],
  ['["192.0.2.1-192.0.2.2-192.0.2.3"]', /is not an address/],
  ['x-192.0.2.1', /is not an address/],
  ['192.0.2.7\n[\n192.0.2.8\n]', /line 4: the JSON is incomplete/],
  [`${'['.repeat(40)}"192.0.2.7"${']'.repeat(40)}`, /the JSON has no address/],
  ['["192.0.2.7", "bot"]', /"bot" is not/],
  ['name,ip\n192.0.2.7', /line 2: ""/],
  ['2001:db8::\t2001:db8::ff\t120', /is followed by/],
  ['192.0.2.0/24 192.0.2.255 24', /is followed by/],
  ['192.0.2.0 192.0.2.0/24 24', /is followed by/],
  [',192.0.2.7', /",192.0.2.7" is not/],
  ['start,end,ip\n1,2,', /line 2: ""/],
  ...[
    '192.0.2.0/33',
    '192.0.2.0 /24',
    '192.0.2.4 - 9',
    '192.0.2.0/',
    '010.0.0.1',
    '192.0.2',
    '192.0.2.7:22',
    'example.com',
  ].map((text): [string, RegExp] => [text, /line 1/]),
  ['1'.repeat(200_000), /line 1: the line has more than/],
];

for (const [file, reason] of WRONG)
  test(`refuses ${typeof file === 'string' ? JSON.stringify(file.slice(0, 40)) : 'a compressed file'}`, async () => {
    for (const chunkSize of file.length < 100 ? [1, 100] : [65_536])
      assert.match(await entriesOf(file, chunkSize).then(String, describeError), reason);
  });

longTest('stops reading a list that is far beyond the limit', async () => {
  const chunk = Buffer.from('192.0.2.7\n'.repeat(10_000));
  function* endless(): Generator<Buffer> {
    for (;;) yield chunk;
  }
  await assert.rejects(parseList({ name: 'f', chunks: endless() }, FOREVER), { code: 'BLOCK_LIST_FULL' });
});

test('a file is not taken for UTF-16 because of one byte of a byte order mark', async () => {
  for (const start of ['#\xfe', '#\xff'])
    assert.deepEqual(await entriesOf(Buffer.from(`${start}\n192.0.2.7`, 'latin1')), ['192.0.2.7']);
});

test('other work gets its turn between the chunks of a file', async (context) => {
  let now = performance.now();
  context.mock.method(performance, 'now', () => (now += 1_000));
  const { turns } = await countTurns(() => entriesOf('192.0.2.7\n'.repeat(5), 10));
  assert.ok(turns >= 4, `${turns} turns`);
});

test('two addresses in a line are refused unless they and a length are one network of IPv4', async () => {
  for (const line of [
    '192.0.2.0/24 192.0.2.255 24',
    '192.0.2.0 192.0.2.255 wide',
    '2001:db8:: 2001:db8::ff 120',
    '::ffff:0:0 ::1:0:0:0 0',
  ])
    await assert.rejects(entriesOf(line), { code: 'BLOCK_LIST_INVALID' }, line);
});

test('the hint for a wrong entry is about domains only if it looks like one', async () => {
  await assert.rejects(entriesOf('https://ads.example/x'), { hint: /^write a domain/ });
  await assert.rejects(entriesOf('192.0.2.300'), { hint: /^write 192\.0\.2\.7/ });
});
