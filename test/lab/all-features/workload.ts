/** The containers of all features. Their HTTP servers are in the test's process, which so sees each request that arrives. */
import { readFileSync } from 'node:fs';
import assert from 'node:assert/strict';
import { callApi, identified } from '../api.ts';
import { LabContainerd } from '../containerd.ts';
import { IMAGE } from '../containers.ts';
import type { LabHost } from '../host.ts';
import { attempt, type Result, type RunOptions, until } from '../run.ts';
import { Mirror, type Place } from '../sockets.ts';

export interface Container {
  /** Index of its host. 2 is that of the other cluster. */
  host: 0 | 1 | 2;
  /** Default: `NETWORK`. */
  network?: string;
  /** Default: Docker. A container of containerd has no `flags` and no `command`. */
  runtime?: 'containerd';
  /** Besides `app=NAME`. */
  labels?: string[];
  /** Further flags of `docker run`. */
  flags?: string[];
  /** Default: it sleeps, and the test serves HTTP on its ports 80 and 81. */
  command?: string[];
  /** For a container with a command: the TCP port on which it listens when it is ready. */
  port?: number;
}

export const NETWORK = 'shop';
/** An answer waits until the proxy has the name's certificate. A slow machine needs more than a resolver's ten seconds. */
export const PATIENT_RESOLVER = 'RES_OPTIONS=attempts:5';
const SLEEP = ['sleep', '1d'];
/** Not the default, which dockerd would use after its restart. */
const CONTAINERD_SOCKET = '/run/own-containerd.sock';
const PORTS = [80, 81];
const FACTS = '{{.Name}} {{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}';

interface Running extends Place {
  address: string;
  servers: Mirror[];
}

export class Workload implements Disposable {
  readonly #hosts: readonly LabHost[];
  readonly #containers: ReadonlyMap<string, Container>;
  readonly #running = new Map<string, Running>();
  /** Also those of containers that have ended. */
  readonly #servers: Mirror[] = [];
  readonly #containerds = new Map<LabHost, LabContainerd>();

  constructor(hosts: readonly LabHost[], containers: ReadonlyMap<string, Container>) {
    this.#hosts = hosts;
    this.#containers = containers;
  }

  async create(): Promise<void> {
    const run = async ([name, container]: [string, Container]): Promise<void> => {
      const { host, network = NETWORK, labels = [], flags = [], command = SLEEP } = container;
      const always = ['--network', network, '--restart', 'always', '--stop-signal', 'KILL'];
      const labelFlags = [`app=${name}`, ...labels].flatMap((label) => ['--label', label]);
      const machine = this.#hosts[host]!;
      await machine.docker('create', '--name', name, ...always, ...labelFlags, ...flags, IMAGE, ...command);
      // a new floating address needs etcd, which may be late on a busy machine
      const starts = async (): Promise<boolean> => {
        const { code, stderr } = await machine.attemptDocker('start', name);
        assert.ok(code === 0 || stderr.includes('[STORE_UNREACHABLE]'), stderr);
        return code === 0;
      };
      await until(`${name} starts`, starts, 180_000);
    };
    await Promise.all([...this.#containers].filter(([, { runtime }]) => runtime === undefined).map(run));
    await Promise.all(this.#hosts.map(identified));
    await this.follow();
  }

  /** Waits until all containers run and listen. Call it after they have restarted. */
  async follow(): Promise<void> {
    for (const [index, host] of this.#hosts.entries()) {
      const own = [...this.#containers].filter(([, each]) => each.host === index);
      const names = own.flatMap(([name, { runtime }]) => (runtime === undefined ? name : []));
      const lines = await until(`${names.join(', ')} run`, async () => {
        const facts = await host.docker('inspect', '-f', FACTS, ...names);
        return !facts.includes(' 0 ') && facts.split('\n');
      });
      for (const [name = '', pid, address = ''] of lines.map((line) => line.slice(1).split(' ')))
        await this.#adopt(name, Number(pid), address);
      for (const [name, { runtime }] of own)
        if (runtime !== undefined) await this.#runInContainerd(host, name);
    }
  }

  /** Serves HTTP in a container or machine. */
  serve(place: Place): Mirror[] {
    const servers = PORTS.map((port) => new Mirror(place, port, ['0.0.0.0']));
    this.#servers.push(...servers);
    return servers;
  }

  addressOf(name: string): string {
    return this.#running.get(name)!.address;
  }

  pidOf(name: string): number {
    return this.#running.get(name)!.pid;
  }

  /** Runs a command with the network and files of a container. Unlike `docker exec`, it needs no dockerd. */
  attempt(name: string, command: string[], options?: RunOptions): Promise<Result> {
    const pid = String(this.pidOf(name));
    return attempt(
      [
        'nsenter',
        '-t',
        pid,
        '--net',
        '--mount',
        '--',
        '/bin/env',
        '-i',
        'PATH=/bin',
        PATIENT_RESOLVER,
        ...command,
      ],
      options,
    );
  }

  /** Returns the paths of all requests that the servers have received. */
  arrived(): string[] {
    return this.#servers.flatMap(({ seen }) => seen);
  }

  /** Closes the servers in the containers of a host. They would keep the namespaces alive after the containers. */
  release(host: LabHost): void {
    for (const [name, { servers }] of this.#running) {
      if (this.#hosts[this.#containers.get(name)!.host] !== host) continue;
      for (const server of servers) server[Symbol.dispose]();
      this.#running.delete(name);
    }
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server[Symbol.dispose]();
  }

  /** Nothing else starts containerd and its containers after a reboot. */
  async #runInContainerd(host: LabHost, name: string): Promise<void> {
    const containerd = this.#containerds.get(host) ?? new LabContainerd(host.machine, CONTAINERD_SOCKET);
    this.#containerds.set(host, containerd);
    if (!containerd.isListening) await containerd.start(NETWORK);
    if ((await containerd.pidOf(name)) === undefined) {
      if ((await containerd.ctr('containers', 'list', '--quiet')).split('\n').includes(name))
        await containerd.ctr('containers', 'delete', name);
      const labels = [`app=${name}`, ...(this.#containers.get(name)!.labels ?? [])];
      const { code, stderr } = await containerd.run(name, {
        labels,
        flags: ['--detach', '--null-io'],
        command: SLEEP,
      });
      assert.equal(code, 0, stderr);
    }
    const { ipv4 } = await callApi<{ ipv4: string }>(host, `/v1/endpoints/${name}`);
    await this.#adopt(name, (await containerd.pidOf(name))!, ipv4);
  }

  async #adopt(name: string, pid: number, address: string): Promise<void> {
    if (this.#running.get(name)?.pid === pid) return;
    const { command, port } = this.#containers.get(name)!;
    this.#running.set(name, { pid, address, servers: command === undefined ? this.serve({ pid }) : [] });
    if (port !== undefined) await until(`${name} listens`, async () => isListening(pid, port));
  }
}

function isListening(pid: number, port: number): boolean {
  const hex = port.toString(16).toUpperCase().padStart(4, '0');
  return readFileSync(`/proc/${pid}/net/tcp`, 'utf8').includes(`:${hex} 00000000:0000 0A`);
}
