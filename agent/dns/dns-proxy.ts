/**
 * Handles DNS queries that the datapath does not answer itself: names of services and containers over TCP, and all queries
 * of containers with DNS rules.
 */
import { dirname, join } from 'node:path';
import { DnsRedirect, findSandbox } from '../../datapath/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { DatagramProxy, DnsProxy } from '../../proxy/index.ts';
import type { NameRules } from '../../proxy/index.ts';
import { BugError } from '../../base/index.ts';
import type { Parts } from '../parts.ts';
import { backgroundTasks } from '../subsystem.ts';
import type { Environment, Subsystem } from '../subsystem.ts';
import { endNamesOf } from '../views/observations.ts';
import { endsOfQuery } from '../views/suggestions.ts';
import { deniedQueryEvent, refusedAnswerEvent } from './denied-query.ts';
import { DnsRules, type DnsRulesOptions } from './dns-rules.ts';

const DNS_PORT = 53;
const [TCP, UDP] = [6, 17];
/** For a container whose rules have changed since it sent a query. */
const UNRESTRICTED: NameRules = { isAllowed: () => true, onAnswer: () => {} };

type Used = Pick<
  Parts,
  | 'connections'
  | 'datapath'
  | 'endpoints'
  | 'files'
  | 'learnedNames'
  | 'monitor'
  | 'policyLabels'
  | 'revisions'
>;

/**
 * While it is not running, queries go directly to the DNS server, and those of containers with DNS rules are dropped.
 */
export function openDnsProxy(
  { config, supervisor }: Environment,
  parts: Used,
): Subsystem & { dnsRules: DnsRules } {
  const { datapath, endpoints } = parts;
  const { names, object } = datapath;
  const sandboxes = join(dirname(config.dockerSocket), 'docker/netns');
  let redirect: DnsRedirect | undefined;
  const rules = new DnsRules({ ...parts, ...reportersOf(parts), onUsed: recorderOf(parts) });
  const datagrams = new DatagramProxy({
    port: DNS_PORT,
    listen: (server) => {
      if (redirect === undefined) throw new BugError('the DNS proxy is closed');
      return redirect.openDatagramsOf(server);
    },
    serverOf: (client) => redirect?.serverOf(client),
    rulesOf: (client, server) => rules.of(client, server, UDP) ?? UNRESTRICTED,
  });
  const proxy = new DnsProxy({
    rulesOf: (client, server) => rules.of(client, server, TCP),
    resolverOf: (client) => {
      const groups = object.maps.endpoint.get(client)?.groups ?? [];
      return (name) => names.resolve(name, groups);
    },
    connect: (client, server) => {
      const sandbox = endpoints.sandboxOf(client);
      const path = sandbox === undefined ? undefined : findSandbox(sandboxes, sandbox);
      return path === undefined ? undefined : redirect?.connect(path, client, server);
    },
    redirect: (client, isOn) => redirect?.set(client, isOn),
  });
  const stop = (): void => {
    redirect?.close();
    redirect = undefined;
    proxy.close();
    datagrams.close();
  };
  const run = async (): Promise<void> => {
    stop(); // a failed run may have left sockets open
    redirect = await DnsRedirect.open(object);
    for (const fd of redirect.openListeners()) await proxy.listen({ fd });
    for (const socket of redirect.openDatagrams()) datagrams.serve(socket);
  };
  const tasks = backgroundTasks(supervisor, [{ name: 'answer and forward DNS queries', run }]);
  return {
    dnsRules: rules,
    serve: tasks.serve,
    close: async () => {
      await tasks.close();
      stop();
    },
  };
}

/** Returns the functions that show denials in the monitor. */
function reportersOf({ datapath, monitor, revisions }: Used): Pick<DnsRulesOptions, 'onDenied' | 'onLimit'> {
  const publish = (event: Omit<FlowEvent, 'revision'>): void => {
    if (monitor.subscribers === 0) return;
    const revision = revisions.revisionOf(datapath.object.maps.config.get(0)?.generation ?? 0);
    monitor.publish({ ...event, revision });
  };
  return {
    onDenied: (query) => publish(deniedQueryEvent(query)),
    onLimit: (answer) => publish(refusedAnswerEvent(answer)),
  };
}

/** Returns a function that records forwarded queries, so that suggested rules allow them. */
function recorderOf(
  parts: Pick<Parts, 'connections' | 'datapath' | 'learnedNames'>,
): DnsRulesOptions['onUsed'] {
  const names = endNamesOf(parts);
  return (client, { address, peer, port }, protocol) => {
    for (const ends of endsOfQuery(names, client, { address, identity: peer.id }))
      parts.connections.store(client.endpointId, { ...ends, protocol, port, lastSeen: Date.now() });
  };
}
