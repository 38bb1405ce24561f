/** The agent's side of an upstream proxy: the connector, its device, and the synthetic addresses. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, type Comparison, describeError, Listeners, type Task } from '../../../base/core/index.ts';
import { ConnectorDevice, type Datapath, type Repair } from '../../../network/datapath/index.ts';
import { proxyComparisons } from '../comparisons.ts';
import type { RequestRecord } from '../engine.ts';
import { type ProxyProcess, stopProxyProcess } from '../process.ts';
import type { ResolvedNames } from '../sites/sources.ts';
import {
  type ConnectorOptions,
  connectorProcess,
  namespaceOfConnector,
  readConnectorReport,
} from './connector-process.ts';
import { type ConnectorSettings, type Failure, NAMES_FOLDER, SETTINGS_FILE } from './control.ts';
import type { ProxyAccess, Report } from './control.ts';
import { proxyAddress, connectTo, errorProblem } from './proxy-request.ts';
import { SyntheticAddresses } from './synthetic-addresses.ts';

const CHECK_MS = 1_000;
/** The status waits this long for the proxy and for the connector. */
const STATUS_MS = 2_000;
const MAX_SHOWN = 3;

export interface UpstreamProxyOptions extends ConnectorOptions {
  datapath: Datapath;
  names: Pick<ResolvedNames, 'addressesOf'>;
  /** CIDR of the synthetic addresses. */
  range: string;
  /** Returns the proxy with its current credentials. If it throws, the former ones stay. */
  access(): ProxyAccess;
}

export class UpstreamProxy {
  /** Called for each connection or request that has not reached its site. */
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
  #written = '';
  #lasting: Failure[] = [];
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

  /** Call it after the endpoints are restored. What fails is tried again, and is in the status. */
  async start(): Promise<void> {
    const { datapath, supervisor } = this.#options;
    const [faults, repair] = [() => this.#device.faults(), () => this.#device.repair()];
    await repair().catch(() => undefined);
    this.#repair = datapath.repairs.add({ name: 'route to the upstream proxy', faults, repair });
    if (faults().length > 0) this.#repair.request();
    this.#task = supervisor.start({
      name: 'update the connector to the upstream proxy',
      everyMs: CHECK_MS,
      maxRetryMs: 5_000,
      run: () => this.#update(),
    });
    datapath.onRemoving.add(() => this.#task?.wake()); // for the report on a sandbox
    await this.#update().catch(() => undefined);
    await this.#process.start().catch(() => undefined);
  }

  /** Returns the address by which containers reach a name from now on; undefined if none is left. */
  addressOf(name: string): string | undefined {
    this.#writeSettings();
    return this.#addresses.of(name);
  }

  /** Connects to the proxy, but asks it for no site. */
  async status(): Promise<api.Component> {
    const [unreachable, isRunning] = await Promise.all([
      probe(this.#proxy),
      Promise.race([this.#collect(), sleep(STATUS_MS, false, { ref: false })]),
    ]);
    const refused = this.#lasting.find(({ cause }) => cause === 'credentials')?.reason;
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

  /** Leaves the connector running. */
  async close(): Promise<void> {
    await Promise.all([this.#task?.stop(), this.#repair?.stop()]);
    await this.#process.close();
    this.#device.close();
  }

  #warnings(): string[] {
    const reasons = [...new Set(this.#lasting.map(({ reason }) => reason))].slice(0, MAX_SHOWN);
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
    await this.#collect();
  }

  #writeSettings(): void {
    const { endpoints, enforcement } = this.#options.datapath;
    const clients = endpoints
      .list()
      .flatMap(({ owner, addresses }) => (owner && enforcement.hasNames(owner.identity) ? addresses : []));
    const text = JSON.stringify({ proxy: this.#proxy, clients } satisfies ConnectorSettings);
    if (text !== this.#written) this.#process.write(SETTINGS_FILE, text);
    this.#written = text;
  }

  /** Resolves to whether the connector has answered. */
  async #collect(): Promise<boolean> {
    const { pid } = this.#process;
    const report = pid === undefined ? pid : await readConnectorReport(this.#process, pid).catch(() => undefined);
    if (report !== undefined) this.#publish(report);
    return report !== undefined;
  }

  #publish({ failures, lost, lasting }: Report): void {
    this.#lasting = lasting;
    if (lost > 0) this.onLost.emit(lost);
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
