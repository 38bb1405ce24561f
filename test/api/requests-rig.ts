/**
 * A real proxy between clients and servers of the test's process, in namespaces of their own. TPROXY rules stand in for
 * the datapath: the port of a server is 20000 plus its slot.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Log, Supervisor } from '../../base/core/index.ts';
import {
  FIRST_PORT,
  findHaproxy,
  openEnvoy,
  openHaproxy,
  stopProxyProcess,
} from '../../features/l7/index.ts';
import type { Engine, RequestRecord, Slot, SlotSide } from '../../features/l7/index.ts';
import type { HttpRule } from '../../policy/index.ts';
import { inNetworkNamespace } from '../../base/kernel/index.ts';
import { Sandbox } from '../kernel/sandbox.ts';
import { envoyProgram } from '../support/peers.ts';

export const CLIENT = '10.1.0.2';
export const OTHER_CLIENT = '10.1.0.3';
export const SERVER = '10.2.0.2';
export const CLIENT6 = 'fd01::2';
export const SERVER6 = 'fd02::2';
const SERVER_PORT = 20_000;
export const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => SILENT };

/** `envoy`, or a folder with another `haproxy` than the installed one. The files test/conformance/engines-* set it. */
const CHOSEN = process.env['WEIR_TEST_ENGINE'];
export const ENGINE = CHOSEN === 'envoy' ? 'envoy' : 'haproxy';

type AllOptions = Parameters<typeof openHaproxy>[0];
type Options = Partial<AllOptions>;

function openEngine(options: AllOptions): Engine {
  if (ENGINE === 'envoy') return openEnvoy(options, envoyProgram());
  return openHaproxy({ find, ...options });
}

function find(): ReturnType<typeof findHaproxy> {
  return findHaproxy(CHOSEN === undefined || CHOSEN === 'envoy' ? undefined : [CHOSEN]);
}

export function haproxyVersion(): string {
  const program = find();
  return 'version' in program ? program.version : '';
}

export function portOf(slot: number): number {
  return SERVER_PORT + slot;
}

export async function until<T>(what: string, probe: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (const end = Date.now() + 60_000; Date.now() < end; await sleep(5)) {
    const found = await probe();
    if (found) return found;
  }
  throw new Error(`timeout: ${what}`);
}

function shell(script: string, sandbox?: Sandbox): void {
  const entry = sandbox === undefined ? [] : ['nsenter', `--net=${sandbox.namespace}`];
  execFileSync('env', [...entry, 'sh', '-ec', script]);
}

/** The test's own namespace, which `enterOwnNamespace` has made, is that of the clients. */
export class ProxyRig implements AsyncDisposable {
  readonly folder = temporaryFolder();
  readonly records: RequestRecord[] = [];
  lost = 0;
  engine: Engine;
  readonly #supervisor = new Supervisor(SILENT);
  readonly #closers: (() => unknown)[] = [];
  readonly proxy: Sandbox;
  readonly servers: Sandbox;

  private constructor(proxy: Sandbox, servers: Sandbox) {
    this.proxy = proxy;
    this.servers = servers;
    this.engine = this.#open({});
  }

  static async start(slots: readonly number[]): Promise<ProxyRig> {
    const [proxy, servers] = [await Sandbox.open(), await Sandbox.open()];
    const [here, there] = [proxy, servers].map(({ namespace }) => namespace.split('/')[2]);
    const side = (device: string, net: number, host: number): string => `
      ip address add 10.${net}.0.${host}/24 dev ${device}; ip address add fd0${net}::${host}/64 dev ${device} nodad
      ip link set ${device} addrgenmode none; ip link set ${device} up; ip link set lo up
      ip address add fe80::${host}/64 dev ${device} nodad`;
    const routes = (net: number): string =>
      `ip route add default via 10.${net}.0.1; ip -6 route add default via fd0${net}::1`;
    shell(`ip link add eth0 type veth peer clients netns ${here}; ${side('eth0', 1, 2)}; ${routes(1)}
      ip address add ${OTHER_CLIENT}/24 dev eth0`);
    const redirects = slots.map(
      (slot) => `tcp dport ${portOf(slot)} iifname clients tproxy ip to 127.0.0.1:${FIRST_PORT + slot}
        tcp dport ${portOf(slot)} iifname clients tproxy ip6 to [::1]:${FIRST_PORT + slot}`,
    );
    shell(
      `ip link add servers type veth peer eth0 netns ${there}; ${side('clients', 1, 1)}; ${side('servers', 2, 1)}
      for v in -4 -6; do ip $v rule add fwmark 1 table 1; ip $v route add local default dev lo table 1; done
      echo 0 >/proc/sys/net/ipv4/tcp_max_tw_buckets
      echo 'table inet t { chain c { type filter hook prerouting priority mangle; meta l4proto tcp meta mark set 1
        socket transparent 1 accept
        ${redirects.join('\n')}
      }; }' | nft -f -`,
      proxy,
    );
    shell(`${side('eth0', 2, 2)}; ${routes(2)}`, servers);
    return new ProxyRig(proxy, servers);
  }

  /** IDs of the proxy's processes. */
  get pids(): number[] {
    return readdirSync(this.folder).flatMap((name) => (name.endsWith('.pid') ? [Number.parseInt(name)] : []));
  }

  /** Replaces the engine, as a restart of the agent does. */
  async reopen(options: Options = {}): Promise<void> {
    await this.engine.close();
    this.engine = this.#open(options);
  }

  async serve<T extends Server>(slot: number, server: T): Promise<T> {
    server.on('connection', (socket: Socket) => this.#own(socket));
    inNetworkNamespace(this.servers.namespace, () => server.listen(portOf(slot)));
    this.#closers.push(() => server.close());
    await once(server, 'listening');
    return server;
  }

  connect(slot: number, from = CLIENT): Talk {
    const host = from === CLIENT6 ? SERVER6 : SERVER;
    return new Talk(this.#own(connect({ host, port: portOf(slot), localAddress: from, noDelay: true })));
  }

  /** Waits for the first record that fits, and removes it. */
  async record(fits: (record: RequestRecord) => boolean): Promise<RequestRecord> {
    const record = await until('a record', () => this.records.find(fits));
    this.records.splice(this.records.indexOf(record), 1);
    return record;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const close of this.#closers) close();
    await this.engine.close();
    await stopProxyProcess(this.folder);
    shell('ip link delete eth0');
    for (const sandbox of [this.proxy, this.servers]) await sandbox[Symbol.asyncDispose]();
  }

  #own(socket: Socket): Socket {
    this.#closers.push(() => socket.destroy());
    return socket.on('error', () => undefined); // tests look at the end of a connection, not at its kind
  }

  #open(options: Options): Engine {
    const engine = openEngine({
      ...{ namespace: this.proxy.namespace, folder: this.folder, recordsValues: false, threads: 4 },
      ...{ supervisor: this.#supervisor, log: SILENT },
      ...options,
    });
    engine.onRequest.add((record) => this.records.push(record));
    engine.onLost.add((count) => (this.lost += count));
    return engine;
  }
}

/** A client that sends bytes as they are. */
export class Talk {
  readonly socket: Socket;
  /** What has arrived and has not been read. */
  text = '';
  #wake = (): void => undefined;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setEncoding('latin1').on('close', () => this.#wake());
    socket.on('data', (data: string) => {
      this.text += data;
      this.#wake();
    });
  }

  send(data: string | Buffer): this {
    this.socket.write(data);
    return this;
  }

  /** Returns the text up to the end of the first match, or all text if the connection ends before. */
  async read(end?: RegExp): Promise<string> {
    while (end?.test(this.text) !== true && !this.socket.closed)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    const found = end?.exec(this.text) ?? null;
    const text = this.text.slice(0, found === null ? undefined : found.index + found[0].length);
    this.text = this.text.slice(text.length);
    return text;
  }

  /** Reads a response with a length. The status is 0 if the connection has ended. */
  async response(): Promise<{ status: number; head: string; body: string }> {
    const head = await this.read(/\r\n\r\n/);
    const length = /^content-length: (\d+)/im.exec(head)?.[1] ?? '0';
    return { status: Number(head.slice(9, 12)), head, body: await this.read(new RegExp(`^[^]{${length}}`)) };
  }

  /** Sends a request such as "GET /" and returns the status. */
  async status(line: string, ...headers: string[]): Promise<number> {
    return (await this.send(requestText(line, ...headers)).response()).status;
  }
}

export function requestText(line: string, ...headers: string[]): string {
  const host = headers.some((header) => /^host:/i.test(header)) ? [] : ['Host: api'];
  return [`${line} HTTP/1.1`, ...host, ...headers, '', ''].join('\r\n');
}

/** Returns a side with these layers. Rules are numbered through all layers, from 1. */
export function httpSide(...layers: HttpRule[][]): SlotSide {
  let rule = 0;
  const clauses = layers.map((layer) => layer.map((match) => ({ rule: ++rule, match })));
  return { filter: { kind: 'http', layers: clauses }, isAudited: false };
}

export function httpSlot(number: number, ...rules: HttpRule[]): Slot {
  return { number, kind: 'http', ingress: httpSide(rules) };
}

export function pathOf({ request }: RequestRecord): string | undefined {
  return request.kind === 'http' ? request.path : undefined;
}
