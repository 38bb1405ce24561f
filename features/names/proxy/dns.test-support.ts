/** DNS messages and sockets for the tests of this folder. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { parseQuestion, readAnswer, responseCode } from './message.ts';
import type { NameRules } from './name-rules.ts';
import { MessageSplitter, PREFIX } from './stream.ts';

export const HOST = '127.0.0.1';
export const TYPE = { A: 1, CNAME: 5, TXT: 16, AAAA: 28 };
export const ALLOWED: NameRules = { isAllowed: () => true, onAnswer: () => {} };
export const DENIED: NameRules = { ...ALLOWED, isAllowed: () => false };

function words(...values: number[]): Buffer {
  return Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]));
}

export function encodeName(name: string): Buffer {
  const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
  return Buffer.from(`${labels.join('')}\0`, 'latin1');
}

export function queryFor(name: string, { id = 1, type = TYPE.A } = {}): Buffer {
  return Buffer.concat([words(id, 0x0100, 1, 0, 0, 0), encodeName(name), words(type, 1)]);
}

/** Returns a record about the name of the question, or about `name`. */
export function record(type: number, data: Buffer, name = words(0xc00c)): Buffer {
  return Buffer.concat([name, words(type, 1, 0, 60, data.length), data]);
}

/** Returns a response, by default with the address 198.51.100.1. */
export function responseTo(
  query: Buffer,
  records = [record(TYPE.A, Buffer.of(198, 51, 100, 1))],
  code = 0,
): Buffer {
  return Buffer.concat([
    query.subarray(0, 2),
    words(0x8180 + code, 1, records.length),
    query.subarray(8),
    ...records,
  ]);
}

/** Returns the name of a response with its sorted addresses, or with its error code. */
export function describeResponse(response: Buffer): string {
  const question = parseQuestion(response)!;
  const code = { 2: 'SERVFAIL', 3: 'NXDOMAIN', 5: 'REFUSED' }[responseCode(response)];
  return `${question.name} ${code ?? readAnswer(response, question).addresses.toSorted().join()}`;
}

/** Returns both ends of a TCP connection, each of which stays open after the other has ended. */
export async function socketPair(context: TestContext): Promise<[Socket, Socket]> {
  const server = createServer({ allowHalfOpen: true }).listen(0, HOST);
  await once(server, 'listening');
  const client = connect({ host: HOST, port: (server.address() as AddressInfo).port, allowHalfOpen: true });
  const [[accepted]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [
    [Socket],
    unknown,
  ];
  server.close();
  context.after(() => {
    for (const socket of [client, accepted]) socket.destroy();
  });
  return [client, accepted];
}

/** Describes the responses that arrive until the other side ends the connection. */
export async function responsesUntilEnd(socket: Socket): Promise<string[]> {
  const messages = new MessageSplitter().add(Buffer.concat(await socket.toArray()));
  return messages.map((message) => describeResponse(message.subarray(PREFIX)));
}

/** Returns rules with which the agent answers itself. `asked` has a function for each query, which gives it its addresses. */
export function deferredRules() {
  const asked: ((addresses?: string[]) => void)[] = [];
  const rules: NameRules = {
    ...ALLOWED,
    ownAddresses: () => new Promise((resolve) => void asked.push(resolve)),
  };
  return { rules, asked };
}
