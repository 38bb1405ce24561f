/** A host of the cluster eu with a real registry and real names, and the containers that its peers announce. */
import { setImmediate } from 'node:timers/promises';
import { Listeners } from '../../base/core/index.ts';
import type { MeshPeer } from '../../cluster/index.ts';
import { fakeMaps } from '../../network/datapath/fake-maps.test-support.ts';
import { lookUpName, NameMap } from '../../network/datapath/index.ts';
import { type Host, serviceHost } from '../../network/service/service.test-support.ts';
import type { SharedContainer } from '../multi-host/index.ts';
import type { PeerContainer, PeerView } from './peer-view.ts';
import { openPeerServices, type PeerServices } from './services.ts';

/** Of the mesh network app, and of the ordinary network db. */
export const [APP, DB] = [2, 3];

function peerOf(name: string, index: number): [string, MeshPeer] {
  return [name, { name, index, cidr: `10.${221 + index}.0.0/16`, secret: '', addresses: [] }];
}

export class Site {
  readonly fake = fakeMaps();
  readonly peers = new Map(['us', 'asia'].map(peerOf));
  readonly imported = new Map<string, PeerContainer>();
  /** Names of hosts. */
  readonly lost = new Set<string>();
  readonly stopped = new Set<string>();
  readonly local = new Map<string, SharedContainer>();
  readonly others = new Map<string, SharedContainer>();
  readonly events = { onOthers: new Listeners<[string | undefined]>(), onPublishing: new Listeners() };
  readonly onNetworks = new Listeners();
  readonly meshNetworks = new Set(['app']);
  names = new NameMap(this.fake.maps.name);
  host!: Host;
  view!: PeerView;
  services!: PeerServices;

  static async start(): Promise<Site> {
    const site = new Site();
    site.host = await serviceHost(undefined, { set: (names) => site.names.set(names) });
    await site.#open();
    return site;
  }

  /** Starts a new agent without containers of its own, in the order of the subsystems. */
  async restart(): Promise<void> {
    this.names = new NameMap(this.fake.maps.name);
    this.names.pause();
    await this.host.restart([], () => this.#open());
  }

  /** Adds or replaces a container of us. */
  async add(address: string, name: string, change: Partial<PeerContainer> = {}): Promise<void> {
    this.imported.set(address, { cluster: 'us', node: 'us1', name, network: 'app', labels: [], ...change });
    await this.#changed(address);
  }

  /** Adds a healthy container with the label `weir.service`. */
  serve(address: string, ports: string, change: Partial<PeerContainer> = {}): Promise<void> {
    return this.add(address, `c-${address.replaceAll(/\W/g, '-')}`, {
      backend: { ports, state: 'healthy' },
      ...change,
    });
  }

  async remove(address: string): Promise<void> {
    this.imported.delete(address);
    await this.#changed(address);
  }

  async retry(): Promise<void> {
    await this.services.retry();
    await setImmediate();
  }

  /** Returns the answer of the datapath. */
  resolve(name: string, groups = [APP]): readonly string[] | null | undefined {
    const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
    return lookUpName(this.fake.maps.name, labels.join(''), { groups, hasMesh: this.names.hasMesh });
  }

  problems(): string {
    return this.services
      .problems()
      .map(({ cluster, message }) => `${cluster}: ${message}`)
      .join('\n');
  }

  async #changed(address: string): Promise<void> {
    await Promise.all(this.view.onChange.emit([address]).map(async (result) => result));
    await setImmediate(); // the fake store and IPAM resolve at once
  }

  async #open(): Promise<void> {
    this.view = {
      containers: this.imported,
      onChange: new Listeners(),
      onHealth: new Listeners(),
      isLost: ({ node }) => this.lost.has(node),
      isStopped: ({ node }) => this.stopped.has(node),
    };
    const list = () =>
      [...this.host.networks.values()].map((each) => ({
        ...each,
        ...(this.meshNetworks.has(each.id) && { isMesh: true as const }),
      }));
    const isAbsent = (key: string): boolean => this.lost.has(key.slice(0, key.indexOf('/')));
    const options = {
      settings: { self: { name: 'eu', cidr: '10.1.0.0/16' }, peers: this.peers },
      networks: { list, onChange: this.onNetworks },
      services: this.host.registry,
      nameMap: this.names,
      containers: { ...this.events, others: this.others, isAbsent, ownRecords: () => new Map(this.local) },
    };
    this.services = openPeerServices(options, this.view);
    await this.services.restore();
  }
}
