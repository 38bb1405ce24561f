/**
 * Writes to the audit log what `weir service create`, `update` and `delete` have changed, so that an administrator can
 * see who has changed a service (a load balancer in front of containers). The log gets one event for each changed port.
 *
 * In a cluster, the command may run on another host, and its change then arrives here without an API request. So this
 * file finds changes by comparing the settings of each port, its "definition", with those that it has logged last. A
 * change names the caller if it belongs to a request on this host, and has the origin `agent` or `cluster` otherwise.
 */
import { isDeepStrictEqual } from 'node:util';
import type { AuditChange, Call } from '../../base/core/index.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Networks } from '../endpoint/index.ts';
import type { Definition, ServiceRegistry } from '../service/index.ts';

interface Sources {
  networks: Networks;
  services: ServiceRegistry;
  cluster: Cluster | undefined;
  auditLog: AuditLog;
}
type Port = Definition & { network: string };

/**
 * Runs a request's change of services. `changed` returns the name of the service whose change is attributed to the
 * caller.
 */
export type AuditedServiceChange = <Result>(
  call: Pick<Call, 'audit'>,
  change: () => Promise<Result>,
  changed: (result: Result) => string | undefined,
) => Promise<Result>;

type Write = (change: AuditChange) => void;

/** Starts to log changes, relative to the services that are loaded now. */
export function auditServices(parts: Sources): AuditedServiceChange {
  const logged = definedPorts(parts);
  let runningRequests = 0;
  /** Logs the ports that have changed. `writerFor` returns undefined for a port whose change is logged later. */
  const logChanges = (writerFor: (port: Port) => Write | undefined): void => {
    const current = definedPorts(parts);
    for (const key of new Set([...logged.keys(), ...current.keys()])) {
      const [before, after] = [logged.get(key), current.get(key)];
      const port = (after ?? before)!;
      const write = writerFor(port);
      if (write === undefined) continue;
      if (after === undefined) logged.delete(key);
      else logged.set(key, after);
      const change = { before: portSettings(before), after: portSettings(after) };
      if (isDeepStrictEqual(change.before, change.after)) continue;
      const { name: service, network, protocol } = port;
      const event = auditEvent(before, after);
      write({ event, service, network, port: port.port, protocol, ...withoutQueries(change) });
    }
  };
  /** Logs the changes that no API request has caused. It waits until no request runs, since that may be their cause. */
  const logChangesWithoutCaller = (): void => {
    if (runningRequests > 0) return;
    logChanges(({ networkId }) => (change) => {
      const isByThisAgent = parts.cluster === undefined || parts.networks.find(networkId) === undefined;
      parts.auditLog.write({ origin: isByThisAgent ? 'agent' : 'cluster' }, change);
    });
  };
  parts.services.onChange.add(logChangesWithoutCaller);
  parts.networks.onChange.add(logChangesWithoutCaller);
  return async (call, change, changed) => {
    runningRequests++;
    try {
      const result = await change();
      logChanges((port) => (port.name === changed(result) ? call.audit : undefined));
      return result;
    } finally {
      runningRequests--;
      logChangesWithoutCaller();
    }
  };
}

/** Returns the ports that commands have defined, by key. Those of a removed network count as deleted. */
function definedPorts({ services, networks }: Sources): Map<string, Port> {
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

function auditEvent(before: Port | undefined, after: Port | undefined): string {
  if (before === undefined) return 'service.create';
  return after === undefined ? 'service.delete' : 'service.update';
}

function portSettings(port: Port | undefined): { check: string; [name: string]: unknown } | undefined {
  if (port === undefined) return undefined;
  const { targetPort, selector, backends, publish, floating, affinitySeconds, check } = port;
  return { targetPort, selector, backends, publish, ...(floating && { floating }), affinitySeconds, check };
}

/** Removes the query string from health checks, because it may contain a token. */
function withoutQueries(change: Record<string, { check: string } | undefined>): object {
  return Object.fromEntries(
    Object.entries(change).map(([when, settings]) => [
      when,
      settings && { ...settings, check: settings.check.replace(/\?.*/, '?') },
    ]),
  );
}
