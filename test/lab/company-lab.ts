/** A lab host without a default route, whose DNS server knows no outside name. Sites are on the loopback of the proxy. */
import type { ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders, type Server } from 'node:http';
import { join } from 'node:path';
import { openServer } from '../../base/kernel/index.ts';
import { LabHost } from './host.ts';
import { HttpsServer, type KeyPair, makeCertificate, serveNames } from './https-sites.ts';
import { REAL } from './https-lab.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { exitCode, until } from './run.ts';
import { inside } from './sockets.ts';

export const PROXY = '192.168.94.2';
/** The same machine, for the names of the company. */
export const INTRANET = '192.168.94.3';
export const [USER, PASSWORD] = ['builder', 'correct.horse-battery'];
const SITES = ['api.example', 'plain.example', 'other.example'];
const KNOWN: Record<string, string[]> = {
  'wiki.corp.example': [INTRANET],
  'git.example': [INTRANET],
  'proxy.corp.example': [PROXY],
};

/** Starts tinyproxy, and resolves when it listens. */
export async function startTinyproxy(
  place: LabNamespace,
  address: string,
  lines: string[],
): Promise<ChildProcess> {
  const [file, log] = [join(place.folder, 'tinyproxy.conf'), join(place.folder, 'tinyproxy.log')];
  writeFileSync(
    file,
    ['Port 3128', `Listen ${address}`, `LogFile "${log}"`, 'LogLevel Connect', ...lines, ''].join('\n'),
  );
  const child = place.background(['tinyproxy', '-d', '-c', file]);
  await until('tinyproxy listens', async () => (await place.run(['ss', '-Hltn', 'sport = 3128'])) !== '');
  return child;
}

export class Company implements AsyncDisposable {
  place!: LabNamespace;
  authority!: KeyPair;
  https!: HttpsServer;
  /** The requests on port 80. */
  readonly plain: { line: string; headers: IncomingHttpHeaders; bytes: number }[] = [];
  #segment: Lan | undefined;
  #proxy: ChildProcess | undefined;
  #http: Server | undefined;
  readonly #servers: Disposable[] = [];

  async start(): Promise<LabHost> {
    const segment = (this.#segment = await Lan.start('company-lan'));
    const place = (this.place = await segment.neighbour('company-out', `${PROXY}/24`, `${INTRANET}/24`));
    this.authority = await makeCertificate(place.folder, [REAL]);
    const certificate = await makeCertificate(
      place.folder,
      [...SITES, ...Object.keys(KNOWN)],
      this.authority,
    );
    this.https = new HttpsServer(place, 443, certificate);
    const others = [8443, 9443].map((port) => new HttpsServer(place, port, certificate));
    this.#servers.push(
      this.https,
      ...others,
      serveNames(place, PROXY, (name) => KNOWN[name] ?? []),
    );
    this.#serveHttp();
    await this.#mount('/etc/hosts', `127.0.0.1 localhost forged.example ${SITES.join(' ')}\n`);
    await this.#mount('/etc/resolv.conf', `nameserver ${PROXY}\n`);
    await this.startProxy();
    const lan = { segment, address: '192.168.94.1/24' };
    return LabHost.start({ name: 'company', lan, resolvConf: `nameserver ${PROXY}\n` });
  }

  async startProxy(): Promise<void> {
    const lines = [`BasicAuth ${USER} ${PASSWORD}`, 'ConnectPort 443', 'ConnectPort 8443'];
    this.#proxy = await startTinyproxy(this.place, PROXY, lines);
  }

  async stopProxy(): Promise<void> {
    this.#proxy?.kill('SIGKILL');
    if (this.#proxy !== undefined) await exitCode(this.#proxy);
  }

  /** Returns method and target of all requests that the proxy has got. */
  requests(): string[] {
    const log = readFileSync(join(this.place.folder, 'tinyproxy.log'), 'utf8');
    return log.match(/(?<=Request \(file descriptor \d+\): )\S+ \S+/g) ?? [];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) server[Symbol.dispose]();
    this.#http?.close().closeAllConnections();
    await this.#segment?.[Symbol.asyncDispose]();
  }

  #serveHttp(): void {
    this.#http = createServer((request, answer) => {
      const { method, headers, url } = request;
      const seen = { line: `${method} ${headers.host}${url}`, headers, bytes: 0 };
      this.plain.push(seen);
      request.on('data', (chunk: Buffer) => (seen.bytes += chunk.length)).on('end', () => answer.end('ok'));
    }).listen({ fd: inside(this.place, () => openServer('0.0.0.0', 80, 'TCP')) });
  }

  async #mount(path: string, text: string): Promise<void> {
    const file = join(this.place.folder, path.replaceAll('/', '-'));
    writeFileSync(file, text);
    await this.place.run(['mount', '--bind', file, path]);
  }
}
