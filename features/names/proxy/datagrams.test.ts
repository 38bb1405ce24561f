import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { test } from 'node:test';
import { DatagramProxy } from './datagrams.ts';
import { reportAndDeliver } from './name-rules.ts';
import { refuse } from './query.ts';

const SERVER = '127.0.0.53';
const ADDRESS = Buffer.from('c00c000100010000003c0004c6336401', 'hex');
const NAME_ERROR = 3;
const REFUSED = 5;
const CLIENT = { port: 4000, protocol: 17 };
const TRUNCATED = 0x02;

function query(id: number, ...labels: string[]): Buffer {
  const name = labels.map((label) => String.fromCharCode(label.length) + label).join('');
  const header = Buffer.from([id >> 8, id & 0xff, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
  return Buffer.concat([header, Buffer.from(`${name}\0\0\x01\0\x01`, 'latin1')]);
}

async function bound(address: string, port = 0): Promise<Socket> {
  const socket = createSocket('udp4');
  socket.bind(port, address);
  await once(socket, 'listening');
  return socket;
}

test('forwards allowed names, reports their addresses first, and refuses all others', async () => {
  const server = await bound(SERVER);
  server.on('message', (message, { address, port }) => {
    const padding = message.includes('large') ? Buffer.alloc(1500) : Buffer.alloc(0);
    const answer = Buffer.concat([message, ADDRESS, padding]);
    answer[2] = 0x81;
    answer[7] = 1;
    server.send(answer, port, address);
  });
  const learned: string[] = [];
  const replies = await bound('127.0.0.1');
  const proxy = new DatagramProxy({
    port: server.address().port,
    listen: () => [replies],
    serverOf: () => SERVER,
    rulesOf: () => ({
      isAllowed: (name) => name.endsWith('.example'),
      onAnswer: (name, addresses, ttl) => void learned.push(`${name} ${addresses.join()} ${ttl}`),
    }),
  });
  const front = await bound('127.0.0.1');
  proxy.serve(front);
  const client = await bound('127.0.0.1');
  const exchange = async (message: Buffer): Promise<Buffer> => {
    client.send(message, front.address().port, '127.0.0.1');
    return ((await once(client, 'message')) as [Buffer])[0];
  };
  const allowed = query(0x1234, 'API', 'example');
  assert.deepEqual((await exchange(allowed)).subarray(-ADDRESS.length), ADDRESS);
  assert.deepEqual(learned, ['api.example 198.51.100.1 60']);
  const refused = await exchange(query(7, 'other', 'test'));
  assert.deepEqual([refused.readUInt16BE(), refused[3]! & 0xf], [7, NAME_ERROR]);
  const large = await exchange(query(8, 'large', 'example'));
  assert.ok(large[2]! & TRUNCATED && large.length < 100, 'the client repeats the query over TCP');
  client.close();
  server.close();
  proxy.close();
});

test('an exception during a query does not end the process, and later queries are answered', async () => {
  const replies = await bound('127.0.0.1');
  const proxy = new DatagramProxy({
    port: 53,
    listen: () => [replies],
    serverOf: () => SERVER,
    rulesOf: () => ({
      isAllowed: (name) => {
        if (name === 'broken.test') throw new Error('an unexpected state');
        return false;
      },
      onAnswer: () => undefined,
    }),
  });
  const front = await bound('127.0.0.1');
  proxy.serve(front);
  const client = await bound('127.0.0.1');
  for (const label of ['broken', 'other'])
    client.send(query(7, label, 'test'), front.address().port, '127.0.0.1');
  const [refused] = (await once(client, 'message')) as [Buffer];
  assert.match(refused.toString('latin1'), /other/);
  client.close();
  proxy.close();
});

test('a container that sends queries to many addresses cannot make the agent open sockets for each', async () => {
  let opened = 0;
  let asked = 0;
  const proxy = new DatagramProxy({
    port: 53,
    listen: () => {
      opened++;
      return [createSocket('udp4')];
    },
    serverOf: () => `198.51.100.${asked++}`,
    rulesOf: () => ({ isAllowed: () => false, onAnswer: () => undefined }),
  });
  const front = await bound('127.0.0.1');
  proxy.serve(front);
  for (let at = 0; at < 200; at++)
    front.emit('message', query(at, 'other', 'test'), { address: '10.210.0.2', port: 4000 });
  assert.equal(asked, 200);
  assert.ok(opened >= 20 && opened <= 40, `${opened}: 20 in each second`);
  proxy.close();
});

test('a query with EDNS is refused with the reason "Prohibited"', () => {
  const rules = { isAllowed: () => false, onAnswer: () => undefined };
  const asked = Buffer.concat([query(7, 'other', 'test'), Buffer.from('0000291000000080000000', 'hex')]);
  asked[11] = 1;
  const refusal = refuse(asked, rules, CLIENT)!;
  assert.deepEqual([refusal[3]! & 0xf, refusal[11]], [REFUSED, 1]);
  assert.match(refusal.toString('hex'), /000f00020012$/);
});

test('learns addresses only from A and AAAA records of the answer', () => {
  const learned: string[] = [];
  const rules = {
    isAllowed: () => true,
    onAnswer: (_: string, found: string[]) => void learned.push(...found),
  };
  // an HTTPS record with the hint 198.51.100.9, and an additional record
  const hint = Buffer.from('c00c004100010000003c000b00010000040004c6336409', 'hex');
  const response = Buffer.concat([query(7, 'api', 'example'), hint, ADDRESS]);
  response.set([0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 1], 2);
  reportAndDeliver(response, rules, () => {});
  assert.deepEqual(learned, []);
  response[7] = 2;
  reportAndDeliver(response, rules, () => {});
  assert.deepEqual(learned, ['198.51.100.1'], 'the second record is part of the answer now');
});

test('a label with a dot or a control character is escaped', () => {
  const denied: string[] = [];
  const rules = {
    isAllowed: (name: string) => name === 'api.example',
    onAnswer: () => undefined,
    onDenied: (name: string) => void denied.push(name),
  };
  for (const labels of [['api.example'], ['\x1b[2J', 'example']])
    assert.notEqual(refuse(query(7, ...labels), rules, CLIENT), undefined);
  assert.deepEqual(denied, ['api\\046example', '\\027[2j.example']);
});

test('in audit mode, a name that is not allowed is reported, but not refused', () => {
  const denied: string[] = [];
  const rules = {
    isAllowed: () => false,
    isAudited: () => true,
    onAnswer: () => undefined,
    onDenied: (name: string) => void denied.push(name),
  };
  assert.equal(refuse(query(7, 'other', 'test'), rules, CLIENT), undefined);
  assert.deepEqual(denied, ['other.test']);
});

test('refuses messages without a header or a valid question', () => {
  const rules = { isAllowed: () => true, onAnswer: () => undefined };
  for (const message of ['', '00', '000001000001000000000000', '00000100000100000000000041'])
    assert.notEqual(refuse(Buffer.from(message, 'hex'), rules, CLIENT), undefined, message);
});
