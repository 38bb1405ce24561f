/** Two hosts of a cluster with the containers of all features, a host of another cluster, and a machine outside with DNS, HTTP and HTTPS. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ClusterLab } from '../cluster-lab.ts';
import { IMAGE } from '../containers.ts';
import { type Drop, watchDrops, watchDropsWithoutAgent } from '../denials.ts';
import type { LabHost } from '../host.ts';
import { HttpsServer, makeCertificate, serveNames } from '../https-sites.ts';
import { importKafkaImage } from '../kafka-mock.ts';
import type { LabNamespace } from '../namespace.ts';
import { createOnAll } from '../network-tests.ts';
import { type Container, NETWORK, Workload } from './workload.ts';

/** Rejects if weir does not keep a promise. `mark` is a word that no other attempt has. */
export type Attempt = (site: Site, mark: string) => Promise<void>;

export interface Feature {
  name: string;
  /** Runs on each host at each boot, before the agent starts. */
  onBoot?: (host: LabHost) => Promise<unknown>;
  /** Runs once, before the containers start. */
  prepare?: (site: Site) => Promise<unknown>;
  /** By name. They restart with dockerd. */
  containers?: Record<string, Container>;
  /** Runs once, when the containers run, and before the import. */
  beforeImport?: (site: Site) => Promise<unknown>;
  /** The rules of all features are imported as one file. */
  rules?: object[];
  /** Each is tried once when the status is Ok, and has to work. */
  allows: Record<string, Attempt>;
  /** These are also tried while the hosts recover. No server may see their `mark`. */
  denies?: Record<string, Attempt>;
}

export const HOSTS = ['192.168.80.1', '192.168.80.2'] as const;
export const WORLD = '192.168.80.50';
/** The same machine, but only other.example resolves to it. */
export const OTHER = '192.168.80.51';
/** The same machine, at an address that the first host blocks. */
export const BLOCKED = '192.168.80.66';
/** The value of the secret `key`. */
export const KEY = 'sk-never-in-the-container';
export const FLOATING = '192.168.80.240';
/** The mark of each deny starts with it. */
export const DENIED = 'DENIED';
export const METRICS = '127.0.0.1:9962';
export const PAGE = '127.0.0.1:8480';
export const NAMES = ['api.example', 'docs.example', 'other.example'];
export const WEBHOOKS = '/etc/weir/webhooks';
const UPSTREAM = '/etc/weir/upstream.crt';
/**
 * The agents get the CPU before the clients and the other tests, as each would on a host of its own. With an equal share of
 * two slow cores, they miss weir's own timeouts.
 */
const NICENESS = -15;

export function addressOfName(name: string): string {
  return name === 'other.example' ? OTHER : WORLD;
}

export class Site implements AsyncDisposable {
  readonly features: readonly Feature[];
  readonly workload: Workload;
  /** The packets that any host has dropped while `watchDrops` was in use. */
  readonly drops: Drop[] = [];
  /** The hosts between `killAgent` and `startAgent`. */
  readonly withoutAgent = new Set<LabHost>();
  /** The servers in the test's process, which close with the site. */
  readonly servers = new DisposableStack();
  readonly #cluster: ClusterLab;
  #outside: { world: LabNamespace; https: HttpsServer } | undefined;

  private constructor(cluster: ClusterLab, features: readonly Feature[]) {
    this.#cluster = cluster;
    this.features = features;
    for (const host of cluster.hosts) host.niceness = NICENESS;
    const containers = features.flatMap((feature) => Object.entries(feature.containers ?? {}));
    this.workload = this.servers.use(new Workload(cluster.hosts, new Map(containers)));
  }

  /** Starts the hosts with dockerd. Call `install` next. */
  static async start(name: string, features: readonly Feature[]): Promise<Site> {
    return new Site(await ClusterLab.start(`${name}1`, `${name}2`, `${name}3`), features);
  }

  get hosts(): [LabHost, LabHost] {
    return this.#cluster.hosts.slice(0, 2) as [LabHost, LabHost];
  }

  /** The only host of the other cluster. No event happens to it. */
  get peer(): LabHost {
    return this.#cluster.hosts[2]!;
  }

  get world(): LabNamespace {
    return this.#outside!.world;
  }

  /** The server on port 443 of the machine outside. */
  get https(): HttpsServer {
    return this.#outside!.https;
  }

  /** Does what a new user does: creates the cluster, starts the containers, and imports one policy file. */
  async install(): Promise<void> {
    const authority = await this.#startWorld();
    const { cert: root } = await makeCertificate(this.world.folder, ['root']);
    await Promise.all(this.#cluster.hosts.map((host) => this.#installOn(host, authority, root)));
    await Promise.all([this.#cluster.unite(this.hosts), this.#cluster.unite([this.peer])]);
    await createOnAll(this.hosts, NETWORK);
    for (const { prepare } of this.features) await prepare?.(this);
    await this.workload.create();
    for (const { beforeImport } of this.features) await beforeImport?.(this);
    const file = join(this.hosts[0].machine.folder, 'policy.json');
    writeFileSync(file, JSON.stringify(this.features.flatMap(({ rules = [] }) => rules)));
    const { revision } = await this.hosts[0].weirJson<{ revision: number }>('policy', 'import', file);
    await this.hosts[0].weir('policy', 'wait', String(revision));
  }

  /** Does what the host's own services do at a boot, before the agent starts. */
  async configure(host: LabHost): Promise<void> {
    for (const { onBoot } of this.features) await onBoot?.(host);
  }

  killAgent(host: LabHost): Promise<void> {
    this.withoutAgent.add(host);
    return host.killAgent();
  }

  startAgent(host: LabHost): Promise<void> {
    this.withoutAgent.delete(host);
    const flags = [
      '--upstream-ca',
      UPSTREAM,
      '--metrics-listen',
      METRICS,
      '--notify-file',
      WEBHOOKS,
      '--notify-wait=0',
      '--page-listen',
      PAGE,
    ];
    return this.#cluster.startAgent(this.#cluster.hosts.indexOf(host), flags);
  }

  /** Adds to `drops` until the result is disposed. Dispose it before an agent is killed or started. */
  async watchDrops(): Promise<Disposable> {
    const done = new AbortController();
    const onDrop = (drop: Drop): void => void this.drops.push(drop);
    for (const host of this.#cluster.hosts)
      if (this.withoutAgent.has(host)) watchDropsWithoutAgent(host, done.signal, onDrop);
      else await watchDrops(host, done.signal, onDrop);
    return { [Symbol.dispose]: () => done.abort() };
  }

  /** Returns the paths of all requests that any server has received. */
  arrived(): string[] {
    return [...this.workload.arrived(), ...this.https.seen.map(({ line }) => line)];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.servers.dispose();
    await this.#cluster[Symbol.asyncDispose]();
  }

  /** Returns the file with the authority of its certificate. */
  async #startWorld(): Promise<string> {
    const name = `${this.hosts[0].machine.name}-world`;
    const world = await this.#cluster.segment.neighbour(name, `${WORLD}/24`, `${OTHER}/24`);
    const authority = await makeCertificate(world.folder, ['authority']);
    const certificate = await makeCertificate(world.folder, NAMES, authority);
    this.#outside = { world, https: this.servers.use(new HttpsServer(world, 443, certificate)) };
    this.servers.use(serveNames(world, WORLD, (each) => [addressOfName(each)]));
    this.workload.serve(world);
    return authority.cert;
  }

  async #installOn(host: LabHost, authority: string, root: string): Promise<void> {
    await host.setResolvConf(`nameserver ${WORLD}\n`);
    await host.run(['cp', authority, UPSTREAM]);
    // each curl needs 50 ms to load this machine's roots, which are part of weir's bundle
    await host.run(['mount', '--bind', root, '/etc/ssl/certs/ca-certificates.crt']);
    await this.configure(host);
    await Promise.all([importKafkaImage(host, IMAGE), this.startAgent(host)]);
  }
}
