/** An Ethernet segment between lab machines. A machine without Docker can represent the world. */
import { LabNamespace } from './namespace.ts';
import { run } from './run.ts';

export class Lan implements AsyncDisposable {
  readonly #bridge: LabNamespace;
  readonly #neighbours: LabNamespace[] = [];
  /** Ports of the bridge, by machine. */
  readonly #portsOf = new Map<LabNamespace, string[]>();
  #ports = 0;

  private constructor(bridge: LabNamespace) {
    this.#bridge = bridge;
  }

  static async start(name: string): Promise<Lan> {
    const bridge = await LabNamespace.start(name);
    await bridge.run(['ip', 'link', 'add', 'lan', 'type', 'bridge', 'mcast_snooping', '0']);
    await bridge.run(['ip', 'link', 'set', 'lan', 'up']);
    return new Lan(bridge);
  }

  /** Connects a machine to this segment through a new device with these addresses. */
  async attach(machine: LabNamespace, device: string, ...addresses: string[]): Promise<void> {
    const port = `port${this.#ports++}`;
    this.#portsOf.set(machine, [...(this.#portsOf.get(machine) ?? []), port]);
    const ends = [device, 'netns', String(machine.pid), 'type', 'veth', 'peer', 'name', port];
    await run(['ip', 'link', 'add', ...ends, 'netns', String(this.#bridge.pid)]);
    await this.#bridge.run(['ip', 'link', 'set', port, 'master', 'lan', 'up']);
    for (const address of addresses) {
      const flags = address.includes(':') ? ['nodad'] : [];
      await machine.run(['ip', 'addr', 'add', address, 'dev', device, ...flags]);
    }
    await machine.run(['ip', 'link', 'set', device, 'up', 'multicast', 'on']);
  }

  /** Removes the devices that connect a machine to this segment. */
  async detach(machine: LabNamespace): Promise<void> {
    for (const port of this.#portsOf.get(machine) ?? [])
      await this.#bridge.run(['ip', 'link', 'delete', port]);
    this.#portsOf.delete(machine);
  }

  /** Cuts a machine off, as a failed switch does: its devices stay up, but no packet arrives. */
  async disconnect(machine: LabNamespace): Promise<void> {
    for (const port of this.#portsOf.get(machine) ?? [])
      await this.#bridge.run(['ip', 'link', 'set', port, 'nomaster']);
  }

  async reconnect(machine: LabNamespace): Promise<void> {
    for (const port of this.#portsOf.get(machine) ?? [])
      await this.#bridge.run(['ip', 'link', 'set', port, 'master', 'lan']);
  }

  /**
   * Moves a machine with one device far away. `program` is the compiled delay.c, and the loss applies to each direction.
   * `reconnect` brings the machine back. Resolves to a function that cuts or repairs the long link.
   */
  async delay(
    machine: LabNamespace,
    program: string,
    { roundTripMs, lossPercent }: { roundTripMs: number; lossPercent: number },
  ): Promise<(state: 'up' | 'down') => Promise<unknown>> {
    const port = this.#portsOf.get(machine)![0]!;
    const [site, near, far] = [`${port}-site`, `${port}-near`, `${port}-far`];
    const ip = (line: string): Promise<unknown> => this.#bridge.run(['ip', ...line.split(' ')]);
    for (const tap of [near, far]) await ip(`tuntap add ${tap} mode tap`);
    this.#bridge.background([program, near, far, String(roundTripMs / 2), String(lossPercent)]);
    await ip(`link add ${site} up type bridge mcast_snooping 0`);
    await ip(`link set ${near} master lan up`);
    for (const device of [far, port]) await ip(`link set ${device} master ${site} up`);
    return (state) => ip(`link set ${near} ${state === 'up' ? 'master lan' : 'nomaster'}`);
  }

  /** Starts a machine without Docker on this segment. It is stopped with the segment. */
  async neighbour(name: string, ...addresses: string[]): Promise<LabNamespace> {
    const machine = await LabNamespace.start(name);
    this.#neighbours.push(machine);
    await this.attach(machine, 'eth0', ...addresses);
    return machine;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const machine of this.#neighbours) await machine[Symbol.asyncDispose]();
    await this.#bridge[Symbol.asyncDispose]();
  }
}
