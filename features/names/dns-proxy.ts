/**
 * Assembles and starts the DNS proxy of the agent. The datapath redirects four kinds of queries to it:
 * - All queries of a container with "DNS rules": egress rules with DNS names, such as `weir.egress=example.com`. The
 *   proxy refuses other names, and allows the addresses in each answer.
 * - Queries over TCP, in which the datapath cannot answer the names of services and containers itself.
 * - Queries to a network's gateway, which is the DNS server of containers that Docker does not run (gateway-dns.ts).
 * - All other queries while a block list has domains (blocked-names.ts).
 *
 * This file only connects the parts: the redirection, the servers for UDP (proxy/datagrams.ts) and TCP
 * (proxy/proxy.ts), and the rules. `client` is always a container's address, and `server` the address to which it has
 * sent the query.
 */
import { DnsRedirect } from '../../network/datapath/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { BugError, TCP, UDP } from '../../base/core/index.ts';
import type { Repair, Subsystem } from '../../base/core/index.ts';
import type { BlockedNames } from './blocked-names.ts';
import { GatewayDns } from './gateway-dns.ts';
import type { NamesOptions } from './options.ts';
import { DatagramProxy } from './proxy/datagrams.ts';
import { orIgnore } from './proxy/name-rules.ts';
import { DnsProxy } from './proxy/proxy.ts';
import { Relay } from './proxy/relay.ts';
import { deniedQueryEvent, refusedAnswerEvent } from './rules/denied-query.ts';
import { DnsRules, type DnsRulesOptions } from './rules/dns-rules.ts';
import type { SeenQueries } from './seen/seen-queries.ts';

const TASK = 'answer and forward DNS queries';
const DNS_PORT = 53;

interface Options
  extends
    NamesOptions,
    Pick<DnsRulesOptions, 'learnedNames' | 'onUsed' | 'policyLabels' | 'proxiedNames' | 'redirect'> {
  /** Shows a denial in the monitor. */
  publish: (event: Omit<FlowEvent, 'revision'>) => void;
  /** Gets each answer, so that the query appears as a flow. */
  seen: SeenQueries;
  blockedNames: BlockedNames;
}

interface OpenDnsProxy extends Subsystem {
  dnsRules: DnsRules;
  gateways: GatewayDns;
  /** Returns the redirection. Throws while it is closed. */
  opened: () => DnsRedirect;
}

/**
 * Opens the DNS proxy. While it is not running, queries go directly to the DNS server, except that those of containers
 * with DNS rules wait for it. While a domain is blocked, all wait.
 */
export function openDnsProxy(options: Options): OpenDnsProxy {
  const { datapath, blockedNames, nameMap, seen } = options;
  let redirect: DnsRedirect | undefined;
  const rules = openRules(options);
  const gateways = new GatewayDns({ ...options, dnsRules: rules });
  const opened = (): DnsRedirect => {
    if (redirect === undefined) throw new BugError('the DNS proxy is closed');
    return redirect;
  };
  const datagrams = openDatagramProxy({ ...options, gateways, rules }, opened);
  blockedNames.onChange.add(() => redirect?.setFiltering(blockedNames.isActive));
  const proxy = new DnsProxy({
    blockedNames,
    rulesOf: (client, server) => rules.of(client, server, TCP),
    gatewayOf: (client, server) => gateways.of(client, server),
    resolverOf: (client) => {
      const { groups = [], flags = 0 } = datapath.object.maps.endpoint.get(client) ?? {};
      return (name) => nameMap.resolve(name, groups, flags);
    },
    connect: (client, server) => {
      const path = namespacePath(options, client);
      return path === undefined ? undefined : redirect?.connect(path, client, server);
    },
    connectAtPort: (client, server) =>
      isBridged(options, client) ? opened().connectAtPort(client, server) : undefined,
    redirect: (client, isOn) => redirect?.set(client, isOn),
    onResponse: (response, ends) => seen.report(response, ends),
  });
  const stop = (): void => {
    redirect?.close();
    redirect = undefined;
    proxy.close();
    datagrams.close();
    gateways.close();
  };
  const run = async (): Promise<void> => {
    stop(); // A failed run may have left sockets open.
    redirect = await DnsRedirect.open(datapath.object);
    for (const fd of redirect.openListeners()) await proxy.listen({ fd });
    for (const socket of redirect.openDatagrams()) datagrams.serve(socket);
    redirect.setFiltering(blockedNames.isActive);
    answerWaiting(redirect, { blockedNames, datagrams, gateways, rules });
  };
  let repair: Repair | undefined;
  return {
    dnsRules: rules,
    gateways,
    opened,
    serve: async () => {
      // Blocked domains must be in force when the agent is ready. After a failure, the repair tries again and reports it.
      const isOpen = blockedNames.isActive && (await Promise.allSettled([run()]))[0].status === 'fulfilled';
      // Otherwise the first repair opens the sockets, and later ones open them again after a fault.
      repair = datapath.repairs.add({ name: TASK, differences: () => redirect?.faults() ?? [], repair: run });
      if (!isOpen) repair.request();
    },
    close: async () => {
      await repair?.stop();
      stop();
    },
  };
}

/** Returns the path of a container's network namespace; undefined if the container has ended. */
function namespacePath({ endpoints, runtime }: Options, client: string): string | undefined {
  const sandbox = endpoints.sandboxOf(client);
  return sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
}

function isBridged({ datapath }: Options, client: string): boolean {
  return datapath.endpoints.withAddress(client)?.isBridged === true;
}

function openDatagramProxy(
  options: Options & { gateways: GatewayDns; rules: DnsRules },
  redirect: () => DnsRedirect,
): DatagramProxy {
  const { blockedNames, gateways, rules, seen } = options;
  return new DatagramProxy({
    port: DNS_PORT,
    listen: (server) => redirect().openDatagramsOf(server),
    open: (_server, client) => (isBridged(options, client) ? redirect().openAtPort(client) : undefined),
    serverOf: (client) => redirect().serverOf(client),
    gatewayOf: (client, server) => gateways.of(client, server),
    rulesOf: (client, server) => rules.of(client, server, UDP),
    onResponse: (response, ends) => seen.report(response, ends),
    blockedNames,
    relay: new Relay((client) => {
      const path = namespacePath(options, client);
      return path === undefined ? undefined : redirect().openDirect(path, client);
    }),
  });
}

/**
 * Answers the queries that the agent's previous process has left unanswered. It skips containers that have ended, or no
 * longer need the agent.
 */
function answerWaiting(
  redirect: DnsRedirect,
  parts: { blockedNames: BlockedNames; datagrams: DatagramProxy; gateways: GatewayDns; rules: DnsRules },
): void {
  const { blockedNames, datagrams, gateways, rules } = parts;
  for (const { query, client, server } of redirect.takeUnanswered())
    if (
      blockedNames.isActive ||
      (gateways.of(client.address, server) ?? rules.of(client.address, server, UDP)) !== undefined
    )
      orIgnore(() => datagrams.handle(query, client, server));
}

function openRules(options: Options): DnsRules {
  const { publish } = options;
  return new DnsRules({
    ...options,
    onDenied: (query) => publish(deniedQueryEvent(query)),
    onLimit: (answer) => publish(refusedAnswerEvent(answer)),
  });
}
