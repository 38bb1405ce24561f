/** Runs the page's subsystem with the agent's router and the real child process. Stand-ins answer the other routes. */
// past the index: the agent has none, and the test needs its router without a datapath
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type IncomingMessage, request, type ServerResponse } from 'node:http';
import { request as requestWithTls, type RequestOptions } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { createRouter } from '../../agent/api/router.ts';
import { type Ran, withCommands } from '../../base/command/fake-agent.test-support.ts';
import {
  type api,
  beginStream,
  type Call,
  type Listener,
  listenOnSocket,
  OPERATIONS,
  type Routes,
  silentLog,
  type Subsystem,
  Supervisor,
} from '../../base/core/index.ts';
import { reservePort } from '../../base/core/port.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { addUi } from '../../features/page/cli.ts';
import { pageSubsystem } from '../../features/page/feature.ts';

export const [ADMIN, VIEWER] = ['the admin password', 'the viewer password'];

export interface Question extends RequestOptions {
  /** With a body, the request is a POST as the page sends it. */
  body?: unknown;
  cookie?: string;
}

export interface Answer {
  status: number | undefined;
  text: string;
  headers: IncomingMessage['headers'];
}

/** Sends a request, and resolves when the head of its response has arrived. */
export async function open(
  url: string,
  { body, cookie, ...options }: Question = {},
): Promise<IncomingMessage> {
  const isPost = body !== undefined;
  const headers = {
    ...(isPost && { 'content-type': 'application/json', 'weir-page': '1' }),
    ...(cookie && { cookie }),
    ...(options.headers as object),
  };
  const send = url.startsWith('https:') ? requestWithTls : request;
  const outgoing = send(url, { agent: false, method: isPost ? 'POST' : 'GET', ...options, headers });
  outgoing.end(typeof body === 'string' ? body : JSON.stringify(body));
  return ((await once(outgoing, 'response')) as [IncomingMessage])[0];
}

export async function ask(url: string, question: Question = {}): Promise<Answer> {
  const response = await open(url, question);
  return { status: response.statusCode, headers: response.headers, text: await text(response) };
}

export function cookieOf({ headers }: Answer): string {
  return headers['set-cookie']![0]!.split(';')[0]!;
}

export class PageHost implements AsyncDisposable {
  /** Only root can enter it. */
  readonly folder = temporaryFolder();
  /** The calls that have reached a stand-in. */
  readonly calls: { operation: string; query: object; user: string | undefined }[] = [];
  readonly audited: Record<string, unknown>[] = [];
  readonly streams: ServerResponse[] = [];
  port = 0;
  #running: { page: Subsystem; api: Listener } | undefined;

  get url(): string {
    return `http://127.0.0.1:${this.port}/`;
  }

  /** The process of the server, which is this process's child; NaN while there is none. */
  get pid(): number {
    const children = readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').trim().split(' ');
    return Number(
      children.find((pid) => pid && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('page-server.js')),
    );
  }

  /** Starts the subsystem, or restarts it with the stored state. */
  async start(settings: { pageUrl?: string; pageProxies?: string[] } = {}): Promise<void> {
    await this.#stop();
    this.port ||= await reservePort();
    const auditLog = {
      write: (source: object, change: object) => void this.audited.push({ ...source, ...change }),
    };
    const route = (routes: Routes) => createRouter(routes, { log: silentLog, auditLog });
    const pageListen = { host: '127.0.0.1', port: this.port };
    const all = { routes: this.#standIns(), sharedRoutes: {} };
    const page = await pageSubsystem.open({
      config: { stateDir: this.folder, runDir: this.folder, pageListen, pageProxies: [], ...settings },
      all,
      router: { value: route },
      auditLog,
      supervisor: new Supervisor(silentLog),
      log: silentLog,
    } as never);
    Object.assign(all.routes, page.routes);
    this.#running = { page, api: await listenOnSocket(route(all.routes), join(this.folder, 'weir.sock')) };
    await page.serve?.();
  }

  async status(): Promise<api.Component> {
    return (await this.#running!.page.status!['page']!())!;
  }

  /** Resolves when the message of the status matches. */
  reports(message: RegExp): Promise<api.Component> {
    return eventually(async () => {
      const status = await this.status();
      if (message.test(status.message)) return status;
      throw new Error(status.message);
    });
  }

  weir(line: string, stdin = ''): Promise<Ran> {
    const io = {
      env: { WEIR_SOCK: join(this.folder, 'weir.sock') },
      readStdin: () => Promise.resolve(stdin),
    };
    return withCommands(addUi).runWeir(line.split(' '), io);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stop();
  }

  async #stop(): Promise<void> {
    await this.#running?.page.close?.();
    await this.#running?.api.close();
  }

  #standIns(): Routes {
    const standIn =
      (operation: string) =>
      ({ query, user, audit }: Call): object => {
        this.calls.push({ operation, query, user });
        if (operation === 'changeCuts') audit({ event: 'cut' });
        return { operation };
      };
    return {
      ...Object.fromEntries(
        Object.keys(OPERATIONS)
          .filter((operation) => !operation.includes('Page'))
          .map((operation) => [operation, standIn(operation)]),
      ),
      flows: async ({ response }) => {
        beginStream(response);
        this.streams.push(response);
        await once(response, 'close');
      },
    };
  }
}
