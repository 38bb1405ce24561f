/** Logs changes of the services that commands define, on this host or on another one. */
import { isDeepStrictEqual } from 'node:util';
import type { api } from '../../base/core/index.ts';
import type { AuditLog, AuditSource } from '../../observe/index.ts';
import type { Definition, ServiceRegistry } from '../../network/service/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { Topic } from './topic.ts';

interface Sources {
  networks: Networks;
  services: ServiceRegistry;
  cluster: Cluster | undefined;
}
type Port = Definition & { network: string };

/** Logs the changes from the services that are loaded now. */
export function auditServices(parts: Sources, log: AuditLog): Topic {
  const logged = portsOf(parts);
  let running = 0;
  /** `sourceOf` returns undefined for a port whose change is logged later. */
  const compare = (sourceOf: (port: Port) => AuditSource | undefined): void => {
    const current = portsOf(parts);
    for (const key of new Set([...logged.keys(), ...current.keys()])) {
      const [before, after] = [logged.get(key), current.get(key)];
      const port = (after ?? before)!;
      const source = sourceOf(port);
      if (source === undefined) continue;
      if (after === undefined) logged.delete(key);
      else logged.set(key, after);
      const change = { before: settingsOf(before), after: settingsOf(after) };
      if (isDeepStrictEqual(change.before, change.after)) continue;
      const { name: service, network, protocol } = port;
      const event = eventOf(before, after);
      log.write(source, { event, service, network, port: port.port, protocol, ...withoutQueries(change) });
    }
  };
  const compareOthers = (): void => {
    if (running > 0) return;
    compare(({ networkId }) => ({
      origin:
        parts.cluster === undefined || parts.networks.find(networkId) === undefined ? 'agent' : 'cluster',
    }));
  };
  parts.services.onChange.add(compareOthers);
  parts.networks.onChange.add(compareOthers);
  return (route, request) => {
    if (!/^(POST|PATCH|DELETE) \/v1\/services$/.test(route)) return undefined;
    running++;
    return (source, result) => {
      running--;
      if (result !== undefined) {
        const name = request.method === 'DELETE' ? request.query['name'] : (result as api.Service[])[0]?.name;
        compare((port) => (port.name === name ? source : undefined));
      }
      compareOthers();
    };
  };
}

/** The services of a removed network count as deleted. */
function portsOf({ services, networks }: Sources): Map<string, Port> {
  const ports = new Map<string, Port>();
  for (const definition of services.definitions()) {
    const { networkId, name, port, protocol } = definition;
    const network = networks.find(networkId);
    if (network !== undefined)
      ports.set(`${networkId}/${name}:${port}/${protocol}`, {
        ...definition,
        network: network.name ?? networkId,
      });
  }
  return ports;
}

function eventOf(before: Port | undefined, after: Port | undefined): string {
  if (before === undefined) return 'service.create';
  return after === undefined ? 'service.delete' : 'service.update';
}

function settingsOf(port: Port | undefined): { check: string; [name: string]: unknown } | undefined {
  if (port === undefined) return undefined;
  const { targetPort, selector, backends, publish, floating, affinitySeconds, check } = port;
  return { targetPort, selector, backends, publish, ...(floating && { floating }), affinitySeconds, check };
}

/** The query of a health check may contain a token. */
function withoutQueries(change: Record<string, { check: string } | undefined>): object {
  return Object.fromEntries(
    Object.entries(change).map(([when, settings]) => [
      when,
      settings && { ...settings, check: settings.check.replace(/\?.*/, '?') },
    ]),
  );
}
