/** Converts ports to the two formats of Docker's API, with the values and the order that the bridge gives them. */
import type { PublishedPort } from '../../network/datapath/index.ts';

/** A port in a list of containers. A port that is only exposed has no `IP` and no `PublicPort`. */
export interface ListedPort {
  IP?: string;
  PrivatePort: number;
  PublicPort?: number;
  Type: string;
}

/** The ports in an inspection, by names such as "80/tcp". A port that is only exposed has the value null. */
export type PortMap = Record<string, { HostIp: string; HostPort: string }[] | null>;

export type Binding = Pick<PublishedPort, 'protocol' | 'hostAddress' | 'hostPort' | 'port'>;

/** Adds exposed and published ports to those that Docker reports for networks of other drivers. */
export function withPorts(known: PortMap, exposed: readonly string[], bindings: readonly Binding[]): PortMap {
  const names = exposed.map((name) => (name.includes('/') ? name : `${name}/tcp`));
  const ports: PortMap = { ...Object.fromEntries(names.map((name) => [name, null])), ...known };
  const ipv4First = bindings.toSorted((a, b) => +a.hostAddress.includes(':') - +b.hostAddress.includes(':'));
  for (const { port, protocol, hostAddress: HostIp, hostPort } of ipv4First) {
    const HostPort = String(hostPort);
    const all = (ports[`${port}/${protocol}`] ??= []);
    if (!all.some((other) => other.HostIp === HostIp && other.HostPort === HostPort))
      all.push({ HostIp, HostPort });
  }
  return Object.fromEntries(Object.entries(ports).sort(([a], [b]) => (a < b ? -1 : 1)));
}

export function toPortList(ports: PortMap): ListedPort[] {
  return Object.entries(ports).flatMap(([name, bindings]): ListedPort[] => {
    const [port, Type = 'tcp'] = name.split('/');
    const PrivatePort = Number(port);
    // Docker accepts any text as an exposed port, and its clients fail on a list with an invalid one
    if (!/^\d{1,5}$/.test(port ?? '') || PrivatePort > 0xffff) return [];
    if (bindings === null || bindings.length === 0) return [{ PrivatePort, Type }];
    return bindings.map(({ HostIp, HostPort }) => ({ IP: HostIp, PrivatePort, PublicPort: +HostPort, Type }));
  });
}

export function toPortMap(ports: readonly ListedPort[]): PortMap {
  const map: PortMap = {};
  for (const { IP: HostIp = '', PrivatePort, PublicPort, Type } of ports) {
    const name = `${PrivatePort}/${Type}`;
    if (PublicPort === undefined) map[name] ??= null;
    else (map[name] ??= []).push({ HostIp, HostPort: String(PublicPort) });
  }
  return map;
}
