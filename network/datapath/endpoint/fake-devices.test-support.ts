import type { Link } from '../../../base/kernel/index.ts';
import type { DeviceConfig } from './device.ts';
import type { EndpointTableOptions } from './table.ts';

type Devices = EndpointTableOptions['devices'];

/** Fake devices that record all calls. `failing` is the step that fails. */
export class FakeDevices implements Devices {
  readonly lacksPrograms = (): boolean => false;
  readonly log: string[] = [];
  readonly links = new Map<string, Link>();
  failing = '';
  #lastIndex = 100;
  #gone: (() => void)[] = [];

  create(pair: { name: string; peer: string; mac: string; peerMac: string; mtu: number }): number {
    this.#step(`create ${pair.name} ${pair.peer} ${pair.mtu}`);
    const index = ++this.#lastIndex;
    const { name, mac, mtu } = pair;
    this.links.set(name, {
      index,
      name,
      mac,
      mtu,
      up: false,
      carrier: false,
      loopback: false,
      framed: true,
      kind: 'veth',
    });
    return index;
  }

  find(name: string): Link | undefined {
    return this.links.get(name);
  }

  containerMtu({ mtu }: Link): number {
    return mtu;
  }

  isTaken(name: string): boolean {
    return this.links.has(name);
  }

  async attach({ name }: { name: string }): Promise<void> {
    this.#step(`attach ${name}`);
  }

  open({ ifindex, addresses }: DeviceConfig): void {
    this.#step(`open ${ifindex} ${addresses.join(' ')}`);
  }

  resize(): void {}

  repair(places: DeviceConfig[]): void {
    this.#step(`repair ${places.map(({ addresses }) => addresses.join(' ')).join(' ')}`);
  }

  shut({ name }: { name: string }, addresses: readonly string[]): void {
    this.#step(`shut ${name} ${addresses.join(' ')}`);
  }

  async delete({ name }: { name: string }): Promise<void> {
    await new Promise<void>((resolve) => this.#gone.push(resolve));
    this.#step(`delete ${name}`);
    this.links.delete(name);
  }

  async sweep(mine: ReadonlySet<number>, names: ReadonlySet<string>): Promise<void> {
    this.#step(`sweep but ${[...mine].join(' ')} ${[...names].join(' ')}`);
  }

  /** Completes all pending deletions. */
  finish(): void {
    for (const resolve of this.#gone.splice(0)) resolve();
  }

  /** Returns the calls since the last call of this function. */
  done(): string[] {
    return this.log.splice(0);
  }

  #step(what: string): void {
    if (this.failing !== '' && what.startsWith(this.failing)) throw new Error(`cannot ${what}`);
    this.log.push(what);
  }
}
