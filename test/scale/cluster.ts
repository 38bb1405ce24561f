/** A cluster of simulated hosts in a few processes, with a real etcd. */
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { EtcdServer } from '../../base/kvstore/etcd-server.test-support.ts';
import type { Answer, Hosts, Rollout } from './hosts.ts';

type Method = keyof Hosts;
type Result<M extends Method> = Promise<Awaited<ReturnType<Hosts[M]>>>;

const PROCESSES = 2;

class HostsProcess {
  readonly #child: ChildProcess;
  readonly #calls = new Map<number, (answer: Answer) => void>();
  #last = 0;

  constructor() {
    this.#child = fork(new URL('./hosts.js', import.meta.url), {
      execArgv: [...process.execArgv, '--expose-gc'],
    });
    this.#child.on('message', (answer: Answer) => this.#calls.get(answer.id)?.(answer));
    this.#child.on('exit', () => {
      for (const [id, end] of this.#calls) end({ id, error: 'the process with the hosts has ended' });
    });
  }

  call<M extends Method>(method: M, ...values: Parameters<Hosts[M]>): Result<M> {
    const id = ++this.#last;
    return new Promise((resolve, reject) => {
      this.#calls.set(id, ({ result, error }) => {
        this.#calls.delete(id);
        if (error === undefined) resolve(result as Awaited<ReturnType<Hosts[M]>>);
        else reject(new Error(error));
      });
      this.#child.send({ id, method, values });
    });
  }

  async end(): Promise<void> {
    const ended = once(this.#child, 'exit');
    this.#child.disconnect();
    await ended;
  }
}

export interface Usage {
  /** CPU time of all hosts in µs. */
  cpu: number;
  heap: number;
  /** Of etcd's messages to and from hosts. */
  bytes: number;
  etcd: { cpu: number; memory: number; watchers: number; size: number };
}

export class SimulatedCluster implements AsyncDisposable {
  readonly #folder = mkdtempSync('/dev/shm/weir-scale-');
  readonly #etcd: EtcdServer;
  readonly #processes: HostsProcess[];
  readonly size: number;

  private constructor(etcd: EtcdServer, size: number) {
    this.#etcd = etcd;
    this.size = size;
    this.#processes = Array.from({ length: Math.min(size, PROCESSES) }, () => new HostsProcess());
  }

  /** Starts etcd only. */
  static async open(size: number): Promise<SimulatedCluster> {
    return new SimulatedCluster(await EtcdServer.start(), size);
  }

  async start(): Promise<void> {
    const share = Math.ceil(this.size / this.#processes.length);
    const { directUrl: etcd } = this.#etcd;
    const folder = this.#folder;
    await Promise.all(
      this.#processes.map((process, index) => {
        const first = index * share;
        return process.call('start', { first, count: Math.min(share, this.size - first), etcd, folder });
      }),
    );
  }

  /** Creates a network on the first host and resolves when all have it. */
  async createNetwork(subnet: string): Promise<void> {
    await this.on(0).call('createNetwork', 0, subnet);
    await Promise.all(this.#processes.map((process) => process.call('network')));
  }

  /** Returns the process with a host. */
  on(number: number): HostsProcess {
    return this.#processes[Math.floor(number / Math.ceil(this.size / this.#processes.length))]!;
  }

  /** Returns the rollout of a change on all hosts. */
  async rollout(what: string): Promise<Rollout> {
    const all = await Promise.all(this.#processes.map((process) => process.call('rollout', what)));
    return {
      count: all.reduce((sum, { count }) => sum + count, 0),
      last: Math.max(...all.map(({ last }) => last)),
    };
  }

  async usage(): Promise<Usage> {
    const all = await Promise.all(this.#processes.map((process) => process.call('usage')));
    const text = await (await fetch(`${this.#etcd.directUrl}/metrics`)).text();
    const metric = (name: string): number => Number(new RegExp(`^${name} (.*)$`, 'm').exec(text)?.[1]);
    return {
      cpu: all.reduce((sum, { cpu }) => sum + cpu, 0),
      heap: all.reduce((sum, { heap }) => sum + heap, 0),
      bytes:
        metric('etcd_network_client_grpc_sent_bytes_total') +
        metric('etcd_network_client_grpc_received_bytes_total'),
      etcd: {
        cpu: metric('process_cpu_seconds_total') * 1e6,
        memory: metric('process_resident_memory_bytes'),
        watchers: metric('etcd_debugging_mvcc_watcher_total'),
        size: metric('etcd_mvcc_db_total_size_in_use_in_bytes'),
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((process) => process.end()));
    await this.#etcd[Symbol.asyncDispose]();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
