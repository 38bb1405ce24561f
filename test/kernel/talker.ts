/**
 * Sends traffic every millisecond until standard input is closed, and detects every loss:
 *   talker serve PORT            returns all data over UDP and TCP; sends numbers to a client that requests them over UDP
 *   talker talk ADDRESS PORT     sends numbers over UDP and on one TCP connection, and requests numbers once; prints the
 *                                result at the end
 */
import { createSocket } from 'node:dgram';
import type { RemoteInfo } from 'node:dgram';
import { readFileSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

/** The result of a talker. */
export interface Result {
  sent: number;
  /** Returned datagrams, without duplicates. */
  datagrams: number;
  /** Bytes sent and received on the TCP connection. */
  written: number;
  read: number;
  /** Datagrams that the server has sent without a request for each, and how many arrived. */
  pushed: number;
  pulled: number;
  /** The error of the TCP connection, if any. */
  error?: string;
}

/** On an emulated machine, a datagram each millisecond would leave the test no CPU. */
const EVERY_MS = process.env['WEIR_EMULATED'] === undefined ? 1 : 40;
const LAST_ANSWERS_MS = 30_000;
/** A talker continues until it has sent and received more datagrams than this. */
const LEAST = 500;
/** Datagrams without an answer at which a talker waits. They fit into the buffer of a server that does not run. */
const WINDOW = 100;
const PUSH = 'push';
const STOP = 'stop';

function numbered(number: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(number);
  return bytes;
}

function serve(port: number): void {
  createServer({ noDelay: true }, (socket) => socket.on('error', () => {}).pipe(socket)).listen(
    port,
    '0.0.0.0',
  );
  const socket = createSocket('udp4');
  const stops = new Map<string, () => void>();
  const push = ({ address, port }: RemoteInfo): void => {
    let sent = 0;
    const timer = setInterval(() => socket.send(numbered(sent++), port, address), EVERY_MS);
    stops.set(`${address} ${port}`, () => {
      clearInterval(timer);
      socket.send(`sent ${sent}`, port, address);
    });
  };
  socket.on('message', (bytes, from) => {
    const text = bytes.toString('latin1');
    if (text === PUSH) push(from);
    else if (text === STOP) stops.get(`${from.address} ${from.port}`)?.();
    else socket.send(bytes, from.port, from.address);
  });
  socket.bind(port, () => console.log('up'));
}

/** Returns the number of datagrams that have arrived at a port while this process did not run, and found no room. */
function overflowed(port: number): number {
  const local = `:${port.toString(16).toUpperCase().padStart(4, '0')} 00000000:0000`;
  const line = readFileSync('/proc/self/net/udp', 'utf8')
    .split('\n')
    .find((each) => each.includes(local));
  // the drops of a socket include wrong checksums, which must count as lost
  const [names = [], counts = []] = readFileSync('/proc/self/net/snmp', 'utf8')
    .match(/^Udp: .*/gm)!
    .map((each) => each.split(' '));
  return Math.min(Number(line?.trim().split(/ +/).at(-1)), Number(counts[names.indexOf('RcvbufErrors')]));
}

/** Counts the datagrams that the server sends. `stop` ends them. */
function pull(address: string, port: number, result: Result): { stop: () => void } {
  const socket = createSocket('udp4');
  const seen = new Set<number>();
  result.pushed = -1;
  socket.on('message', (bytes) => {
    const [, sent] = /^sent (\d+)$/.exec(bytes.toString('latin1')) ?? [];
    if (sent === undefined) seen.add(bytes.readUInt32LE());
    else result.pushed = Number(sent);
    result.pulled = seen.size + (result.pushed < 0 ? 0 : overflowed(socket.address().port));
  });
  socket.send(PUSH, port, address);
  return { stop: () => socket.send(STOP, port, address) };
}

async function talk(address: string, port: number): Promise<void> {
  const result: Result = { sent: 0, datagrams: 0, written: 0, read: 0, pushed: 0, pulled: 0 };
  const seen = new Set<number>();
  const stream = createConnection({ host: address, port, noDelay: true });
  stream.on('error', ({ message }) => (result.error = message));
  stream.on('data', (bytes) => (result.read += bytes.length));
  const socket = createSocket('udp4');
  socket.on('message', (bytes) => (result.datagrams = seen.add(bytes.readUInt32LE()).size));
  await new Promise<void>((resolve) => stream.once('connect', resolve));
  const { stop } = pull(address, port, result);
  console.log('up');
  const timer = setInterval(() => {
    if (result.sent - result.datagrams >= WINDOW) return;
    const number = numbered(result.sent++);
    socket.send(number, port, address);
    stream.write(number);
    result.written += number.length;
  }, EVERY_MS);
  await new Promise<void>((resolve) => process.stdin.once('end', resolve).resume());
  for (
    const end = Date.now() + LAST_ANSWERS_MS;
    Math.min(result.sent, result.pulled) <= LEAST && Date.now() < end;
  )
    await sleep(10);
  clearInterval(timer);
  stop();
  const isAll = (): boolean =>
    result.datagrams === result.sent && result.read === result.written && result.pulled === result.pushed;
  for (const end = Date.now() + LAST_ANSWERS_MS; !isAll() && Date.now() < end;) await sleep(10);
  console.log(JSON.stringify(result));
  process.exit();
}

const [mode, ...rest] = process.argv.slice(2);
if (mode === 'serve') serve(Number(rest[0]));
else if (mode === 'talk') await talk(rest[0] ?? '', Number(rest[1]));
