/** Hosts that are started, killed and replaced as a cloud does it, each with a running agent and no cluster. */
import { LabHost } from './host.ts';
import { Lan } from './lan.ts';

const ROUTER = '192.168.81.254';

export class Fleet implements AsyncDisposable {
  /** The running hosts by their setting `node-name`. */
  readonly hosts = new Map<string, LabHost>();
  readonly #segment: Lan;
  readonly #isWithoutDocker: boolean;
  #count = 0;

  private constructor(segment: Lan, isWithoutDocker: boolean) {
    [this.#segment, this.#isWithoutDocker] = [segment, isWithoutDocker];
  }

  static async start({ isWithoutDocker = false } = {}): Promise<Fleet> {
    const segment = await Lan.start('fleet-lan');
    await segment.neighbour('fleet-router', `${ROUTER}/24`);
    return new Fleet(segment, isWithoutDocker);
  }

  /** Starts a new machine, whose address ends with `number`. */
  async add(name: string, number: number): Promise<LabHost> {
    const lan = { segment: this.#segment, address: `192.168.81.${number}/24`, gateway: ROUTER };
    const host = await LabHost.start({
      name: `fleet${++this.#count}`,
      lan,
      isWithoutDocker: this.#isWithoutDocker,
    });
    this.hosts.set(name, host);
    await host.agent(['--node-name', name]);
    return host;
  }

  /** Cuts a machine off until the returned function is called. */
  async cutOff(name: string): Promise<() => Promise<void>> {
    const { machine } = this.hosts.get(name)!;
    await this.#segment.disconnect(machine);
    return () => this.#segment.reconnect(machine);
  }

  /** Ends a machine for good. It cannot tell the others. */
  async kill(name: string): Promise<void> {
    const host = this.hosts.get(name)!;
    this.hosts.delete(name);
    await this.#segment.disconnect(host.machine);
    await host.attempt(['sh', '-c', 'kill $(cat /var/lib/weir/cluster/etcd.pid)']);
    await host[Symbol.asyncDispose]();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.hosts.keys()].map((name) => this.kill(name)));
    await this.#segment[Symbol.asyncDispose]();
  }
}
