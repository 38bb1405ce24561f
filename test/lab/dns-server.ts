/**
 * A DNS server for lab tests: `dns-server.js ADDRESS` answers every A query with this address. Its answers do not fit
 * into a datagram, so clients repeat the query over TCP. `dns-server.js NAME=ADDRESS…` has short answers for these names.
 * With `NAME=OTHER_NAME`, a name is an alias of another listed one.
 */
import { createSocket } from 'node:dgram';
import { createServer, isIP } from 'node:net';
import { ipBytes, words } from '../support/packet.ts';
import { FLAG, nameBytes, TYPE } from '../packets/dns-message.ts';

const options = process.argv.slice(2);
const names = new Map(options.map((option) => option.split('=') as [string, string]));
const isShort = options.some((option) => option.includes('='));
const PORT = 53;
const HEADER = 12;
const PADDING = 5_000;
const NAME_ERROR = 3;
const CNAME = 5;

function addressFor(question: Buffer): string | undefined {
  if (!isShort) return options[0];
  const labels: string[] = [];
  for (let at = 0; question[at] !== 0; at += 1 + question.readUInt8(at))
    labels.push(question.toString('latin1', at + 1, at + 1 + question.readUInt8(at)));
  return names.get(labels.join('.').toLowerCase());
}

/** Returns the records of an answer. `value` is an address, or the name for which `owner` is an alias. */
function recordsFor(value: string, owner = words(0xc00c)): Buffer[] {
  if (isIP(value) !== 0) return [Buffer.concat([owner, words(TYPE.A, 1, 0, 5, 4), ipBytes(value)])];
  const target = nameBytes(value);
  return [
    Buffer.concat([owner, words(CNAME, 1, 0, 5, target.length), target]),
    ...recordsFor(names.get(value)!, target),
  ];
}

function respond(query: Buffer, isDatagram: boolean): Buffer {
  const isTruncated = isDatagram && !isShort;
  const end = query.indexOf(0, HEADER) + 5;
  const question = query.subarray(HEADER, end);
  const address = addressFor(question);
  const hasAnswer = question.readUInt16BE(question.length - 4) === TYPE.A && !isTruncated;
  const code = address === undefined ? NAME_ERROR : 0;
  const flags = FLAG.response | FLAG.recursion | 0x80 | (isTruncated ? FLAG.truncated : 0) | code;
  const isPadded = hasAnswer && !isShort;
  const header = words(query.readUInt16BE(), flags, 1, 0, 0, isPadded ? 1 : 0);
  if (!hasAnswer || address === undefined) return Buffer.concat([header, question]);
  const records = recordsFor(address);
  header.writeUInt16BE(records.length, 6);
  const answer = Buffer.concat(records);
  if (!isPadded) return Buffer.concat([header, question, answer]);
  // an unknown type, which clients ignore
  const padding = Buffer.concat([words(0xc00c, 65_280, 1, 0, 5, PADDING), Buffer.alloc(PADDING)]);
  return Buffer.concat([header, question, answer, padding]);
}

const datagrams = createSocket('udp6');
datagrams.on('message', (query, { address: client, port }) =>
  datagrams.send(respond(query, true), port, client),
);
datagrams.bind(PORT, () => console.log('ready'));

createServer((socket) => {
  let received = Buffer.alloc(0);
  socket.on('error', () => {});
  socket.on('data', (bytes: Buffer) => {
    received = Buffer.concat([received, bytes]);
    while (received.length >= 2 && received.length >= 2 + received.readUInt16BE()) {
      const end = 2 + received.readUInt16BE();
      const response = respond(received.subarray(2, end), false);
      socket.write(Buffer.concat([words(response.length), response]));
      received = received.subarray(end);
    }
  });
}).listen(PORT);
