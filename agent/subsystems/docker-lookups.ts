/** Tells suggestions what containers resolve, and where weir cannot see it. */
import type { Owner } from '../../datapath/index.ts';
import { isEndpointIdentity } from '../../identity/index.ts';
import { answerEntry, isOutsideAnswer, namedBy } from '../../suggest/index.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { monitorSubsystem } from './monitor.ts';
import { runtimeSubsystem } from './runtime.ts';

/** A container's answers are noted no more often. */
const NOTE_MS = 1_000;

const NEEDS = [
  datapathSubsystem,
  dockerSubsystem,
  runtimeSubsystem,
  endpointsSubsystem,
  monitorSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const dockerLookupsSubsystem = defineSubsystem({
  name: 'DNS queries for suggestions',
  needs: NEEDS,
  open: (inputs) => {
    const { connections, datapath, flowLog } = inputs;
    const { names } = inputs.monitor;
    const isInside = (address: string): boolean =>
      isEndpointIdentity(names.partyAt(address).identity) || names.serviceName(address) !== undefined;
    const noted = new WeakMap<readonly string[], number>();
    flowLog.onFlow.add(({ dns, source: { containerName, labels } }) => {
      if (dns === undefined || !containerName) return;
      const now = Date.now();
      if (Math.abs(now - (noted.get(labels) ?? 0)) < NOTE_MS || !isOutsideAnswer(dns, isInside)) return;
      noted.set(labels, now);
      connections.store(answerEntry(namedBy(containerName, labels), now));
    });
    const known = new WeakMap<Owner, boolean | undefined>();
    connections.resolved.onHiddenCheck.add((client) => {
      const owner = datapath.endpoints.list().find(({ addresses }) => addresses.includes(client))?.owner;
      if (owner?.lacksResolver === true) return false;
      // the agent answers in place of Docker if a container has rules on DNS, or services
      if (owner === undefined || !datapath.enforcement.allowsDns(owner.identity)) return false;
      if (connections.resolved.has(owner.containerId)) return false;
      known.set(owner, known.get(owner) ?? isForwardedByHost(inputs, owner, client));
      return known.get(owner) === true;
    });
    return {};
  },
});

/** Whether Docker forwards a container's queries from the host's network namespace; undefined if that is not known. */
function isForwardedByHost(
  { endpoints, runtime, files }: Inputs,
  owner: Owner,
  client: string,
): boolean | undefined {
  const sandbox = endpoints.sandboxOf(client);
  const path = sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
  const servers = path === undefined ? undefined : files.dnsServers.hostServersOf(path, owner.containerId);
  return servers && servers.length > 0;
}
