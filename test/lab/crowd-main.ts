/**
 * Both ends of many open connections; see crowd.ts. Each line of input is a command, and gets a line of JSON.
 *   server NAME                          HTTP and UDP on port 80. Commands: `await COUNT`, `release`
 *   client ADDRESS PORT COUNT tcp|udp    Commands: `send PATH`, `collect MILLISECONDS`
 */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

type Commands = Record<string, (argument: string) => Promise<unknown>>;

/** More than a window of TCP at first, so that a host which misses an answer has outdated sequence numbers. */
const LARGE = '.'.repeat(300_000);
const POLL_MS = 20;

function answerOf(name: string, client = ''): string {
  return `<${name} ${client.replace('::ffff:', '')}>`;
}

function serve(name: string): Commands {
  const held: (() => void)[] = [];
  const server = createServer({ keepAliveTimeout: 0, requestTimeout: 0 }, ({ url, socket }, response) => {
    const answer = (): void =>
      void response.end((url === '/large' ? LARGE : '') + answerOf(name, socket.remoteAddress));
    if (url === '/held') held.push(answer);
    else answer();
  });
  server.listen(80);
  const udp = createSocket('udp6').bind(80);
  udp.on('message', (_, { address, port }) => udp.send(answerOf(name, address), port, address));
  return {
    await: async (count) => {
      while (held.length < Number(count)) await sleep(POLL_MS);
    },
    release: async () => held.splice(0).forEach((answer) => answer()),
  };
}

interface Client {
  send(path: string): void;
  /** The end of what has arrived since. */
  received: string;
  isBroken: boolean;
}

function open(address: string, port: number, protocol: string): Client {
  const note = (data: Buffer): void =>
    void (client.received = (client.received + data.toString()).slice(-100));
  const client: Client = { received: '', isBroken: false, send: () => {} };
  const end = (): void => void (client.isBroken = true);
  if (protocol === 'udp') {
    const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
    socket.on('message', (data, from) => from.address === address && note(data));
    return Object.assign(client, { send: (path: string) => socket.send(path, port, address) });
  }
  const socket = connect(port, address).on('data', note).on('error', end).on('close', end);
  return Object.assign(client, {
    send: (path: string) => socket.write(`GET ${path} HTTP/1.1\r\nHost: web\r\n\r\n`),
  });
}

function request([address = '', port, count, protocol = '']: string[]): Commands {
  const clients = Array.from({ length: Number(count) }, () => open(address, Number(port), protocol));
  const answer = ({ received }: Client): string => /<(.*)>$/.exec(received)?.[1] ?? '';
  return {
    send: async (path) => {
      for (const client of clients) {
        client.received = '';
        client.send(path);
      }
    },
    collect: async (milliseconds) => {
      const deadline = Date.now() + Number(milliseconds);
      while (Date.now() < deadline && !clients.every((each) => each.isBroken || answer(each)))
        await sleep(POLL_MS);
      return clients.map(answer);
    },
  };
}

const [role, ...parameters] = process.argv.slice(2);
const commands = role === 'server' ? serve(parameters[0] ?? '') : request(parameters);
for await (const line of createInterface({ input: process.stdin })) {
  const [command = '', argument = ''] = line.split(' ');
  console.log(JSON.stringify((await commands[command]?.(argument)) ?? []));
}
process.exit();
