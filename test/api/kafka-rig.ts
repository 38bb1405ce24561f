/** The Kafka proxy between a namespace of clients and one of a broker. TPROXY rules stand in for the datapath. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, readFileSync } from 'node:fs';
import { createServer, Socket } from 'node:net';
import type { Server } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import {
  createNetworkNamespace,
  inNetworkNamespace,
  openServer,
  startConnecting,
} from '../../base/kernel/index.ts';
import type { RequestRecord } from '../../features/l7/index.ts';
import { FIRST_PORT, openKafka, slotOf } from '../../features/l7/kafka.test-support.ts';
import type { Engine } from '../../features/l7/kafka.test-support.ts';
import { attempt, background, exitCode, run, until } from '../lab/run.ts';
import type { Result, RunOptions } from '../lab/run.ts';

export const BROKER = { 4: '10.2.0.2', 6: 'fd02::2' };
export const PORT = 9092;
/** The proxy gives connections from `clients[n]` and `CLIENT6` to Kafka's slots n and 0. */
export const CLIENTS = ['10.1.0.2', '10.3.0.2'] as const;
export const CLIENT6 = 'fd01::2';

type Place = 'client0' | 'client1' | 'proxy' | 'broker';

export class KafkaRig implements AsyncDisposable {
  readonly folder = temporaryFolder();
  readonly records: RequestRecord[] = [];
  lost = 0;
  engine: Engine;
  readonly #supervisor = new Supervisor(silentLog);
  readonly #children: ChildProcess[] = [];
  readonly #sockets: (Socket | Server)[] = [];
  readonly #namespaces: Record<Place, number> = {
    client0: createNetworkNamespace(),
    client1: createNetworkNamespace(),
    proxy: createNetworkNamespace(),
    broker: createNetworkNamespace(),
  };

  private constructor() {
    this.engine = this.openEngine();
  }

  static async start(): Promise<KafkaRig> {
    const rig = new KafkaRig();
    await rig.#link('client0', 1, slotOf([], 0).number);
    await rig.#link('broker', 2);
    await rig.#link('client1', 3, slotOf([], 1).number);
    const local = 'for ip in "ip -4" "ip -6"; do $ip route add local default dev lo table 100; done';
    await run(rig.enter('proxy', ['sh', '-ec', `ip link set lo up; ${local}`]));
    return rig;
  }

  /** Opens an engine, as a new agent does. */
  openEngine(): Engine {
    const [namespace, folder] = [this.#path('proxy'), join(this.folder, 'proxy')];
    this.engine = openKafka({
      namespace,
      folder,
      recordsValues: false,
      threads: 1,
      supervisor: this.#supervisor,
      log: silentLog,
    });
    this.engine.onRequest.add((record) => this.records.push(record));
    this.engine.onLost.add((count) => (this.lost += count));
    return this.engine;
  }

  /** ID of the process that listens in the proxy's namespace. */
  async proxyPid(): Promise<number> {
    return Number(/pid=(\d+)/.exec(await run(this.enter('proxy', ['ss', '-ltnpH'])))?.[1]);
  }

  async proxyMegabytes(): Promise<number> {
    const status = readFileSync(`/proc/${await this.proxyPid()}/status`, 'utf8');
    return Number(/VmRSS:\s+(\d+)/.exec(status)![1]) / 1024;
  }

  enter(place: Place, command: string[]): string[] {
    return ['nsenter', `--net=${this.#path(place)}`, '--', ...command];
  }

  attempt(place: Place, command: string[], options?: RunOptions): Promise<Result> {
    return attempt(this.enter(place, command), options);
  }

  background(place: Place, command: string[]): ChildProcess {
    const child = background(this.enter(place, command), ['pipe', 'ignore', 'ignore']);
    this.#children.push(child);
    return child;
  }

  /** Starts librdkafka's mock broker. */
  async startMock(): Promise<void> {
    const library = join(this.folder, 'kafka-mock.so');
    const source = fileURLToPath(new URL('../../../test/lab/kafka-mock.c', import.meta.url));
    await run(['gcc', '-shared', '-fPIC', '-o', library, source]);
    const mock = 'kcat -P -b unused -t unused -X test.mock.num.brokers=1'.split(' ');
    this.background('broker', ['env', `LD_PRELOAD=${library}`, `BROKER_ADDRESS=${BROKER[4]}`, ...mock]);
    await this.untilBrokerListens();
  }

  async untilBrokerListens(timeoutMs?: number): Promise<void> {
    const isListening = async (): Promise<boolean> =>
      (await run(this.enter('broker', ['ss', '-ltnH']))).includes(`:${PORT}`);
    await until('the broker listens', isListening, timeoutMs);
  }

  /** Listens as the broker. */
  async serve(onConnection: (socket: Socket) => void, address = BROKER[4]): Promise<void> {
    const fd = inNetworkNamespace(this.#path('broker'), () => openServer(address, PORT, 'TCP'));
    const server = createServer({ allowHalfOpen: true }, (socket) => onConnection(this.#keep(socket)));
    this.#sockets.push(server);
    await once(server.listen({ fd }), 'listening');
  }

  connect(place: Place = 'client0', address = BROKER[4]): Socket {
    const fd = inNetworkNamespace(this.#path(place), () =>
      openServer(address === BROKER[6] ? '::' : '0.0.0.0', 0, 'TCP'),
    );
    startConnecting(fd, address, PORT);
    return this.#keep(new Socket({ fd, allowHalfOpen: true }));
  }

  /** Routes a client's packets past the proxy, or to it again. */
  async bypass(isBypassed: boolean): Promise<void> {
    const rule = `ip rule ${isBypassed ? 'add' : 'del'} pref 1 lookup main`;
    const skip = `iptables -t mangle ${isBypassed ? '-I' : '-D'} PREROUTING -j ACCEPT`;
    await run(this.enter('proxy', ['sh', '-ec', `echo 1 >/proc/sys/net/ipv4/ip_forward; ${rule}; ${skip}`]));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#children) child.kill('SIGKILL');
    for (const one of this.#sockets) {
      if (one instanceof Socket) one.destroy();
      else one.close();
    }
    await Promise.all([this.engine.stop(), ...this.#children.map(exitCode)]);
    for (const fd of Object.values(this.#namespaces)) closeSync(fd);
  }

  #keep(socket: Socket): Socket {
    this.#sockets.push(socket);
    return socket.on('error', () => undefined);
  }

  #path(place: Place): string {
    return `/proc/${process.pid}/fd/${this.#namespaces[place]}`;
  }

  async #link(place: Place, net: number, slot?: number): Promise<void> {
    const addresses = (device: string, host: number): string =>
      `ip address add 10.${net}.0.${host}/24 dev ${device}; ip address add fd0${net}::${host}/64 dev ${device} nodad
      ip link set ${device} up`;
    const redirect = `-t mangle -A PREROUTING -i ${place} -p tcp -j TPROXY --on-port ${FIRST_PORT + (slot ?? 0)}`;
    const inProxy = `echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
      ip link add ${place} type veth peer eth0 netns ${this.#path(place)}; ${addresses(place, 1)}
      for ip in "ip -4" "ip -6"; do $ip rule add pref 9 iif ${place} ipproto tcp lookup 100; done
      ${slot === undefined ? '' : `iptables ${redirect} --on-ip 127.0.0.1; ip6tables ${redirect} --on-ip ::1`}`;
    await run(this.enter('proxy', ['sh', '-ec', inProxy]));
    const routes = `ip route add default via 10.${net}.0.1; ip route add default via fd0${net}::1`;
    await run(this.enter(place, ['sh', '-ec', `ip link set lo up; ${addresses('eth0', 2)}; ${routes}`]));
  }
}
