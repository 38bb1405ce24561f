/** A model of HAProxy's runtime API on a control socket, and the working folder of its process. */
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { SHARED } from '../../../base/process/index.ts';
import { Control } from './control.ts';

type Command = [pattern: RegExp, run: (words: string[], payload: string) => string | void];

/** Matches the first command, if it is complete. An empty line ends a payload. */
const COMMAND = /^(?:.* <<\n[^]*?\n\n|.*(?<! <<)\n)/;

/** Listens until the test ends, and returns the path of the socket. */
export async function serveSocket(context: TestContext, serve: (socket: Socket) => void): Promise<string> {
  const path = join(temporaryFolder(), 'control.sock');
  const server = createServer((socket) => {
    context.after(() => socket.destroy());
    serve(socket.on('error', () => socket.destroy()));
  });
  context.after(() => server.close());
  await once(server.listen(path), 'listening');
  return path;
}

export class Runtime {
  pid = 1;
  /** The lines of each map. */
  readonly maps = new Map<string, string[]>();
  /** The files in each list of certificates. */
  readonly lists = new Map<string, string[]>();
  /** The text of each certificate that is loaded. */
  readonly certificates = new Map<string, string>();
  /** Whether each server is enabled. */
  readonly servers = new Map<string, boolean>();
  /** The certificate that is set, but not committed. */
  transaction: { name: string; text: string } | undefined;
  /** The first line of each command, without the folder. */
  readonly commands: string[] = [];
  /** The commands that fail. */
  refused: RegExp | undefined;
  /** Called after each command. A request could be served at that moment. */
  onStep: (command: string) => void = () => undefined;
  readonly #folder: string;
  #socket = '';
  #prepared: string[] = [];

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async start(context: TestContext): Promise<Runtime> {
    const runtime = new Runtime(temporaryFolder());
    runtime.#socket = await serveSocket(context, (socket) => runtime.#serve(socket));
    return runtime;
  }

  /** The text of each file in the working folder. */
  get files(): Record<string, string> {
    return Object.fromEntries(
      readdirSync(this.#folder).map((name) => [name, readFileSync(this.path(name), 'utf8')]),
    );
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  write(name: string, content: string | Uint8Array): void {
    writeFileSync(this.path(name), content);
  }

  writeLater(name: string, content: () => string): void {
    this.write(name, content());
  }

  /** Resolves to the commands that `work` has sent. */
  async control(work: (control: Control) => Promise<unknown>): Promise<string[]> {
    const control = new Control(this.#socket);
    this.commands.length = 0;
    await work(control).finally(() => control[Symbol.dispose]());
    return this.commands.filter((command) => command !== 'prompt');
  }

  #serve(socket: Socket): void {
    let [text, isInteractive] = ['', false];
    socket.setEncoding('utf8').on('data', (chunk: string) => {
      text += chunk;
      for (let command; (command = COMMAND.exec(text)?.[0]) !== undefined;) {
        const [head = '', payload = ''] = command.replaceAll(`${SHARED}/`, '').slice(0, -1).split(' <<\n');
        text = text.slice(command.length);
        isInteractive ||= head === 'prompt';
        const answer = this.#run(head, payload);
        if (isInteractive) socket.write(`${payload === '' ? '' : '\n+ + '}${answer}\n\n> `);
        else socket.end(answer);
        this.onStep(head);
      }
    });
  }

  #run(head: string, payload: string): string {
    this.commands.push(head);
    const [pattern, run] =
      [...this.#mapCommands, ...this.#tlsCommands].find(([each]) => each.test(head)) ?? [];
    if (run === undefined || this.refused?.test(head)) return `Unknown command\n${payload}`;
    return run(pattern!.exec(head)!.slice(1), payload) ?? '';
  }

  readonly #mapCommands: Command[] = [
    [/^prompt$|^show fd 0$/, () => ''],
    [/^prepare map/, () => ((this.#prepared = []), 'New version created: 7')],
    [/^add map @7 /, (_, payload) => void this.#prepared.push(...linesOf(payload))],
    [/^commit map @7 (\S+)/, ([map = '']) => void this.maps.set(map, this.#prepared)],
    [
      /^add map (\S+)/,
      ([map = ''], payload) => void this.maps.set(map, [...(this.maps.get(map) ?? []), ...linesOf(payload)]),
    ],
    [/^show servers conn/, () => [...this.servers.keys()].join(' 1/1\n')],
    [
      /^add server (\S+)/,
      ([name = '']) =>
        this.servers.has(name) ? 'Already exists' : (this.servers.set(name, false), 'New server registered.'),
    ],
    [/^enable server (\S+)/, ([name = '']) => void this.servers.set(name, true)],
  ];

  readonly #tlsCommands: Command[] = [
    [/^show ssl crt-list (\S+)/, ([list = '']) => [`# ${list}`, ...this.#list(list)].join('\n')],
    [/^show ssl cert$/, () => (this.transaction ? `# transaction\n*${this.transaction.name}` : '# filename')],
    [
      /^new ssl cert (\S+)/,
      ([name = '']) =>
        this.certificates.has(name) ? 'It already exists!' : (this.certificates.set(name, ''), 'New empty'),
    ],
    [/^set ssl cert (\S+)/, ([name = ''], text) => this.#set(name, text)],
    [
      /^abort ssl cert (\S+)/,
      ([name]) => void (this.transaction?.name === name && (this.transaction = undefined)),
    ],
    [/^commit ssl cert (\S+)/, ([name = '']) => this.#commit(name)],
    [/^add ssl crt-list (\S+)/, ([list = ''], line) => this.#add(list, line.split(' ')[0]!)],
    [/^del ssl crt-list (\S+) (\S+)/, ([list = '', name = '']) => this.#delete(list, name)],
    [
      /^del ssl cert (\S+)/,
      ([name = '']) =>
        void ([...this.lists.values()].flat().includes(name) || this.certificates.delete(name)),
    ],
  ];

  #list(name: string): string[] {
    return this.lists.get(name) ?? [];
  }

  #set(name: string, text: string): string {
    if (!this.certificates.has(name) || (this.transaction?.name ?? name) !== name) return 'Cannot update';
    this.transaction = { name, text };
    return 'Transaction created';
  }

  #commit(name: string): string {
    if (this.transaction?.name !== name) return 'No ongoing transaction';
    this.certificates.set(name, this.transaction.text);
    this.transaction = undefined;
    return 'Success!';
  }

  #add(list: string, name: string): string {
    if (!this.certificates.get(name) || this.#list(list).includes(name)) return 'Cannot add';
    this.lists.set(list, [...this.#list(list), name]);
    return 'Success!';
  }

  #delete(list: string, name: string): string {
    if (this.#list(list).indexOf(name) < 1) return 'Cannot delete the first or a missing entry';
    this.lists.set(
      list,
      this.#list(list).filter((each) => each !== name),
    );
    return 'Entry deleted';
  }
}

function linesOf(payload: string): string[] {
  return payload.split('\n').slice(0, -1);
}
