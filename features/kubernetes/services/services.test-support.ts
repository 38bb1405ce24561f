/** Runs `Services` on objects in the form of the API server, with a balancer that records its ports. */
import { silentLog, UserError } from '../../../base/core/index.ts';
import type { BalancedPort } from '../../../network/datapath/index.ts';
import { type Collection, type Kind, Objects } from '../client/collection.ts';
import type { AddressFacts } from './addresses.ts';
import { ENDPOINT_SLICES, SERVICES } from './kinds.ts';
import { Services } from './services.ts';

export const FACTS: AddressFacts = {
  trustedNamespaces: ['default', 'shop'],
  host: ['192.168.1.1'],
  nodes: ['192.168.1.2'],
  main: ['192.168.1.1', '192.168.1.2'],
  cluster: ['10.210.0.0/16', 'fd10::/48'],
  external: [],
  otherNetworks: ['10.210.9.0/24'],
  bridges: ['172.17.0.0/16'],
};
export const HTTP = { name: 'http', protocol: 'TCP', port: 80, targetPort: 'web' };

/** `created` is a year. */
export function service(
  spec: object,
  more: { created?: number; labels?: object; ingress?: object[] } = {},
): object {
  const { created = 2026, labels, ingress } = more;
  return {
    metadata: { uid: 'uid', creationTimestamp: `${created}-01-01T00:00:00Z`, labels },
    spec: { type: 'ClusterIP', clusterIPs: ['10.96.0.5'], ports: [HTTP], sessionAffinity: 'None', ...spec },
    status: { loadBalancer: { ingress } },
  };
}

export function endpoint(address: string, nodeName?: string, conditions: object = { ready: true }): object {
  return { addresses: [address], nodeName, conditions };
}

export function slice(name: string, endpoints: object[], port = 8080): object {
  const metadata = { namespace: 'shop', labels: { 'kubernetes.io/service-name': name } };
  return { metadata, addressType: 'IPv4', ports: [{ name: 'http', protocol: 'TCP', port }], endpoints };
}

export class TestNode {
  readonly services: Services;
  readonly ports = new Map<string, BalancedPort>();
  /** The calls of the balancer, as in "set shop/web:80/tcp". */
  readonly calls: string[] = [];
  readonly events: string[] = [];
  readonly usedPorts = new Set<number>();
  isFull = false;
  readonly #objects = new Map<string, Objects<unknown>>();

  constructor({ nodeName }: { nodeName: string | undefined } = { nodeName: 'node1' }) {
    const unexpected = (): Promise<never> => Promise.reject(new Error('unexpected call'));
    const watch = <T>(kind: Kind<T>): Collection<T> => {
      const objects = new Objects(kind, { request: unexpected }, []);
      this.#objects.set(kind.name, objects as Objects<unknown>);
      return objects;
    };
    this.services = new Services({
      nodeName,
      view: {
        watch,
        request: unexpected,
        event: ({ name }, _reason, text) => void this.events.push(`${name}: ${text}`),
      },
      balancer: { set: (port) => this.#set(port), remove: (key) => this.#remove(key), list: () => [] },
      floating: {
        table: { ranges: [], reservations: new Map(), rangeOf: () => undefined, compare: unexpected },
        addresses: { reserve: unexpected, release: unexpected },
      },
      hasContainer: (address) => address.startsWith('10.210.1.'),
      isFree: (_address, { port }) => !this.usedPorts.has(port),
      isBound: (_address, { port }) => this.usedPorts.has(port),
      log: silentLog,
    });
    this.services.restore(FACTS);
  }

  /** Changes Services of the namespace shop in one batch. Those without a value are deleted. */
  setServices(objects: Record<string, object | undefined>): void {
    this.#update(SERVICES, objects);
  }

  setSlices(objects: Record<string, object | undefined>): void {
    this.#update(ENDPOINT_SLICES, objects);
  }

  /** Returns the port with the ClusterIPs, or with `/external` the other one. */
  port(name: string, suffix = '', port = 80): BalancedPort | undefined {
    return this.ports.get(`kubernetes/shop/${name}:${port}/tcp${suffix}`);
  }

  #update(kind: Kind<unknown>, objects: Record<string, object | undefined>): void {
    const reduced = Object.entries(objects).map(
      ([name, object]) => [`shop/${name}`, object && kind.reduce(object)] as const,
    );
    this.#objects.get(kind.name)?.update(new Map(reduced));
  }

  #set(port: BalancedPort): void {
    const others = [...this.ports.values()]
      .filter(({ key }) => key !== port.key)
      .flatMap(({ hostPorts }) => hostPorts);
    const taken = port.hostPorts.find((each) => this.usedPorts.has(each) || others.includes(each));
    if (taken !== undefined) throw new UserError('PORT_IN_USE', `port ${taken} is in use`);
    if (this.isFull) throw new Error('the map is full');
    this.calls.push(`set ${port.key.replace('kubernetes/', '')}`);
    this.ports.set(port.key, port);
  }

  #remove(key: string): void {
    this.calls.push(`remove ${key.replace('kubernetes/', '')}`);
    this.ports.delete(key);
  }
}
