/**
 * Lets containers without proxy settings reach the internet on a host that must use an upstream proxy.
 *
 * The agent answers the DNS query for an allowed name with a "synthetic address": an otherwise unused address that
 * stands for this name. Connections to such addresses go to the connector (connector.ts), which finds the name by the
 * address, and requests that name from the upstream proxy. For example, a container resolves example.com, and gets an
 * address in 198.18.0.0/16, the default range. It connects to port 443 of that address, and the connector sends
 * `CONNECT example.com:443` to the upstream proxy.
 *
 * This file is the agent's side. It allocates the synthetic addresses, runs the connector and the network device that
 * leads to it, and fetches the connector's failures for `weir status` and `weir observe`.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { connect } from 'node:net';
import { join, relative } from 'node:path';
import { addAbortSignal } from 'node:stream';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import {
  type Repair,
  addressFromNumber,
  addressNumber,
  type api,
  type Cidr,
  cidrContains,
  cidrSize,
  type Comparison,
  describeError,
  Listeners,
  type Log,
  parseCidr,
  type Supervisor,
  type Task,
} from '../../../base/core/index.ts';
import { ConnectorDevice, type Datapath } from '../../../network/datapath/index.ts';
import { proxyComparisons } from '../comparisons.ts';
import type { RequestRecord } from '../engine.ts';
import {
  readRecords,
  folderWithPackages,
  NODE,
  NODE_FLAGS,
  ProxyProcess,
  type ProxyProcessOptions,
  SHARED,
  stopProxyProcess,
} from '../../../base/process/index.ts';
import type { ResolvedNames } from '../interception/sources.ts';
import {
  type ConnectorSettings,
  controlSocket,
  type Failure,
  INHERITED,
  NAMES_FOLDER,
  type ProxyAccess,
  type Report,
  SETTINGS_FILE,
} from './control.ts';
import { connectTo, errorProblem, proxyAddress } from './proxy-request.ts';

const CHECK_MS = 1_000;
/** How long the status waits for the proxy and for the connector. */
const STATUS_MS = 2_000;
const MAX_SHOWN = 3;
const REPLY_MS = 5_000;
/** Time that a replaced process has for its connections. */
const FINISH_MS = 86_400_000;

export interface UpstreamProxyOptions extends ConnectorOptions {
  datapath: Datapath;
  names: Pick<ResolvedNames, 'addressesOf'>;
  /** CIDR of the synthetic addresses. */
  range: string;
  /** Returns the proxy with its current credentials. If it throws, the former ones stay. */
  access(): ProxyAccess;
}

export class UpstreamProxy {
  /** Called for each connection or request that has not reached its server. */
  readonly onFailure = new Listeners<[record: RequestRecord]>();
  /** Called with the number of records that were lost. */
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: UpstreamProxyOptions;
  readonly #device: ConnectorDevice;
  readonly #process: ProxyProcess;
  readonly #addresses: SyntheticAddresses;
  #proxy: ProxyAccess;
  #accessProblem: string | undefined;
  /** The content of the settings file. */
  #writtenSettings = '';
  /** The recent failures that no success has followed, from the connector's last report. The status shows them. */
  #recentFailures: Failure[] = [];
  #task: Task | undefined;
  #repair: Repair | undefined;

  /** Takes over the namespace of a connector that runs. Throws the error of `access`. */
  constructor(options: UpstreamProxyOptions) {
    this.#options = options;
    this.#proxy = options.access();
    const { datapath, folder, range } = options;
    this.#device = new ConnectorDevice(datapath.object, range, namespaceOfConnector(folder));
    this.#process = connectorProcess(options, this.#device, (report) => this.#publish(report));
    this.#addresses = new SyntheticAddresses(this.#process.path(NAMES_FOLDER), range);
  }

  /** Starts the connector. Call it after the endpoints are restored. A failure is retried, and shown in the status. */
  async start(): Promise<void> {
    const { datapath, supervisor } = this.#options;
    const [differences, repair] = [() => this.#device.faults(), () => this.#device.repair()];
    await repair().catch(() => undefined);
    this.#repair = datapath.repairs.add({ name: 'route to the upstream proxy', differences, repair });
    if (differences().length > 0) this.#repair.request();
    this.#task = supervisor.start({
      name: 'update the connector to the upstream proxy',
      everyMs: CHECK_MS,
      maxRetryMs: 5_000,
      run: () => this.#update(),
    });
    // Fetch the failures when a container is removed, so that the report at the end of `weir run` has them.
    datapath.onRemoving.add(() => this.#task?.wake());
    await this.#update().catch(() => undefined);
    await this.#process.start().catch(() => undefined);
  }

  /** Returns the address by which containers reach a name from now on; undefined if none is left. */
  addressOf(name: string): string | undefined {
    this.#writeSettings();
    return this.#addresses.of(name);
  }

  /** Returns the status. It tests whether the upstream proxy accepts a connection, but sends no request. */
  async status(): Promise<api.Component> {
    const [unreachable, isRunning] = await Promise.all([
      probe(this.#proxy),
      Promise.race([this.#fetchFailures(), sleep(STATUS_MS, false, { ref: false })]),
    ]);
    const refused = this.#recentFailures.find(({ cause }) => cause === 'credentials')?.reason;
    const stopped = isRunning ? undefined : (this.#process.problem ?? 'the connector does not answer');
    const failure = stopped ?? this.#device.faults()[0] ?? unreachable ?? refused;
    if (failure !== undefined) return { state: 'failure', message: `sites cannot be reached: ${failure}` };
    const warnings = this.#warnings();
    if (warnings.length > 0) return { state: 'warning', message: warnings.join('; ') };
    return { state: 'ok', message: `allowed names are reached through ${proxyAddress(this.#proxy)}` };
  }

  comparisons(): Comparison[] {
    return proxyComparisons('the connector', () => [this.#process]);
  }

  /** Stops the tasks, and leaves the connector running. */
  async close(): Promise<void> {
    await Promise.all([this.#task?.stop(), this.#repair?.stop()]);
    await this.#process.close();
    this.#device.close();
  }

  #warnings(): string[] {
    const reasons = [...new Set(this.#recentFailures.map(({ reason }) => reason))].slice(0, MAX_SHOWN);
    const full = 'new names do not resolve, because upstream-proxy-range is full';
    return [this.#accessProblem, this.#process.problem, this.#addresses.isFull ? full : undefined]
      .flatMap((problem) => problem ?? [])
      .concat(reasons);
  }

  async #update(): Promise<void> {
    const { access, names } = this.#options;
    try {
      [this.#proxy, this.#accessProblem] = [access(), undefined];
    } catch (error) {
      this.#accessProblem = `the former credentials stay in use: ${describeError(error)}`;
    }
    this.#writeSettings();
    this.#addresses.collect((name, address) => names.addressesOf(name).includes(address));
    await this.#fetchFailures();
  }

  /** Tells the connector the upstream proxy, and the addresses of the containers that may use it, if either has changed. */
  #writeSettings(): void {
    const { endpoints, enforcement } = this.#options.datapath;
    const clients = endpoints
      .list()
      .flatMap(({ owner, addresses }) => (owner && enforcement.hasNames(owner.identity) ? addresses : []));
    const text = JSON.stringify({ proxy: this.#proxy, clients } satisfies ConnectorSettings);
    if (text !== this.#writtenSettings) this.#process.write(SETTINGS_FILE, text);
    this.#writtenSettings = text;
  }

  /** Fetches and publishes the connector's failures. Resolves to whether it has answered. */
  async #fetchFailures(): Promise<boolean> {
    const { pid } = this.#process;
    const report =
      pid === undefined ? pid : await readConnectorReport(this.#process, pid).catch(() => undefined);
    if (report !== undefined) this.#publish(report);
    return report !== undefined;
  }

  #publish({ failures, lost, lasting }: Report): void {
    this.#recentFailures = lasting;
    if (lost > 0) this.onLost.emit(lost);
    // The policy has allowed these connections. Each is recorded like a TLS handshake, with the failure as its reason.
    for (const { time, client, server, name, reason } of failures)
      this.onFailure.emit({
        time,
        client,
        server,
        reason,
        request: { kind: 'tls', serverName: name },
        verdict: 'allowed',
        direction: 'egress',
        rule: 0,
      });
  }
}

/** Resolves to the reason if the proxy accepts no connection. */
async function probe(proxy: ProxyAccess): Promise<string | undefined> {
  const socket = connectTo(proxy, STATUS_MS);
  try {
    await once(socket, 'connect');
    return undefined;
  } catch (error) {
    return errorProblem(proxy, error as Error).reason;
  } finally {
    socket.destroy();
  }
}

/** Ends the connector of an earlier agent, and deletes its copy of the credentials. */
export async function removeConnector(folder: string): Promise<void> {
  await stopProxyProcess(folder);
  rmSync(folder, { recursive: true, force: true });
}

/**
 * Gives each name that is reached through the upstream proxy an address of its own. The connector reads the same table.
 */
export class SyntheticAddresses {
  readonly #folder: string;
  readonly #range: Cidr;
  /** The number of addresses, without the first and the last one. */
  readonly #size: number;
  readonly #byName = new Map<string, string>();
  readonly #taken = new Set<string>();

  /** Loads the existing table from `folder`, because containers may still use its addresses. */
  constructor(folder: string, range: string) {
    this.#folder = folder;
    this.#range = parseCidr(range);
    this.#size = Number(cidrSize(this.#range)) - 2;
    mkdirSync(folder, { recursive: true });
    chmodSync(folder, 0o755);
    for (const address of readdirSync(folder)) {
      if (cidrContains(this.#range, address)) this.#remember(readlinkSync(join(folder, address)), address);
      else rmSync(join(folder, address));
    }
  }

  get isFull(): boolean {
    return this.#taken.size >= this.#size;
  }

  /**
   * Returns the address of a name, or undefined if the range is full. The search for a free address starts at a hash of
   * the name, so a name usually gets the same address after a reboot.
   */
  of(name: string): string | undefined {
    const known = this.#byName.get(name);
    if (known !== undefined || this.isFull) return known;
    const first = addressNumber(this.#range.address) + 1n;
    for (let at = createHash('sha256').update(name).digest().readUInt32BE(); ; at++) {
      const address = addressFromNumber(first + BigInt(at % this.#size));
      if (this.#taken.has(address)) continue;
      symlinkSync(name, join(this.#folder, address));
      this.#remember(name, address);
      return address;
    }
  }

  /** Frees the addresses for which `isUsed` returns false, if more than half of the range is taken. */
  collect(isUsed: (name: string, address: string) => boolean): void {
    if (this.#taken.size <= this.#size / 2) return;
    for (const [name, address] of this.#byName) {
      if (isUsed(name, address)) continue;
      rmSync(join(this.#folder, address), { force: true });
      this.#byName.delete(name);
      this.#taken.delete(address);
    }
  }

  #remember(name: string, address: string): void {
    this.#byName.set(name, address);
    this.#taken.add(address);
  }
}

// Runs the connector, and fetches its failures.

export interface ConnectorOptions extends Pick<ProxyProcessOptions, 'onGap'> {
  folder: string;
  supervisor: Supervisor;
  log: Log;
}

/** Returns the path of the namespace in which a connector of an earlier agent listens. */
export function namespaceOfConnector(folder: string): string | undefined {
  const [running] = readRecords(folder);
  return running && `/proc/${running.pid}/fd/${INHERITED.namespace}`;
}

/**
 * Returns the connector's process. `onReport` gets the reports that health checks fetch, such as the failures from the
 * time without an agent.
 */
export function connectorProcess(
  options: ConnectorOptions,
  device: ConnectorDevice,
  onReport: (report: Report) => void,
): ProxyProcess {
  const script = fileURLToPath(new URL('./connector.js', import.meta.url));
  const shared = folderWithPackages(script);
  const process: ProxyProcess = new ProxyProcess({
    ...options,
    name: 'the connector to the upstream proxy',
    namespace: '/proc/self/ns/net',
    shared,
    command: [...NODE, ...NODE_FLAGS, join(SHARED, relative(shared, script))],
    version: createHash('sha256').update(readFileSync(script)).digest('hex'),
    socketOf: controlSocket,
    stopSignal: 'SIGTERM',
    finishMs: FINISH_MS,
    user: 'connector',
    inherit: () => [device.openListener(), openSync(`/proc/self/fd/${device.namespace}`, 'r')],
    probe: (pid, signal) => readConnectorReport(process, pid, signal).then(onReport),
    isReady: (pid) => readConnectorReport(process, pid).then((report) => (onReport(report), true)),
  });
  return process;
}

/** Takes the failures since the last call. Rejects if the connector does not answer; with a signal, only when that aborts. */
export async function readConnectorReport(
  process: ProxyProcess,
  pid: number,
  signal = AbortSignal.timeout(REPLY_MS),
): Promise<Report> {
  const folder = openSync(process.path(''), 'r'); // The whole path may be too long for a socket.
  try {
    return (await json(
      addAbortSignal(signal, connect(`/proc/self/fd/${folder}/${controlSocket(pid)}`)),
    )) as Report;
  } finally {
    closeSync(folder);
  }
}
