/** Checks the health of the agent and of everything it depends on. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError } from '../../base/index.ts';
import type { api } from '../../base/index.ts';
import { withinMs } from '../../driver/index.ts';
import { lostEvents } from './bpf.ts';
import { addressOfNode } from './node.ts';
import { excludedLabels } from './excluded-labels.ts';
import { mapUsageOf } from './map-usage.ts';
import type { Parts } from '../parts.ts';

const RANK = { ok: 0, warning: 1, failure: 2 } as const;
/** Timeout for Docker's answer, which usually takes a few milliseconds. */
const PING_MS = 1_000;
/** Warns before the policy map is full, because a policy that does not fit is rejected. */
const NEARLY_FULL = 0.8;
/** Share of a map's entries from which on its usage is a warning. */
const HIGH_USAGE = 0.9;

export async function statusOf(parts: Parts): Promise<api.Status> {
  const checks = {
    ...{
      node,
      kvstore,
      docker,
      datapath,
      maps,
      uplink,
      firewall,
      services,
      ipam,
      endpoints,
      policy,
      monitor,
      tasks,
    },
  };
  const results = Object.entries(checks).map(
    async ([name, check]) => [name, await checked(() => check(parts))] as const,
  );
  const components = Object.fromEntries(await Promise.all(results));
  const worst = Object.values(components).reduce<api.Health>(
    (state, item) => (RANK[item.state] > RANK[state] ? item.state : state),
    'ok',
  );
  return { state: worst, components };
}

/** A check that throws an error has failed itself. The others are still shown. */
async function checked(check: () => api.Component | Promise<api.Component>): Promise<api.Component> {
  try {
    return await check();
  } catch (error) {
    return { state: 'failure', message: `cannot be checked: ${describeError(error)}` };
  }
}

/** Hosts with different settings, or on different segments, use the tunnel. */
function node(parts: Parts): api.Component {
  const { nodeName, routing } = parts.config;
  const address = addressOfNode(parts) ?? 'no address';
  const tunnels = [...parts.datapath.hosts.list()].flatMap(([name, { reason }]) =>
    reason === undefined ? [] : `${name} (${reason})`,
  );
  const native = routing === 'native' ? ['native routing'] : [];
  const warnings = tunnels.length > 0 ? [`VXLAN is used to ${tunnels.join(', ')}`] : [];
  return {
    state: tunnels.length > 0 ? 'warning' : 'ok',
    message: [nodeName, address, ...native, ...warnings].join(', '),
  };
}

/** While the disk cannot be written, traffic and policy enforcement continue, but changes are rejected. */
async function kvstore({ store, cluster, containers }: Parts): Promise<api.Component> {
  try {
    await store.probe();
  } catch (error) {
    return { state: 'failure', message: describeError(error) };
  }
  if (cluster === undefined) return { state: 'ok', message: 'embedded, this host only' };
  const hosts = `${cluster.nodes.list().length} hosts in cluster ${cluster.name}`;
  try {
    const isLate = sleep(PING_MS, true, { ref: false });
    if ((await Promise.race([cluster.store.probe(), isLate])) === true)
      throw new Error('etcd does not answer');
    const problems = cluster.problems();
    return {
      state: problems.length > 0 ? 'warning' : 'ok',
      message: [`etcd at ${cluster.urls.join(', ')}`, hosts, ...problems].join(', '),
      details: { unconfirmedStarts: containers?.announcements.unconfirmed ?? 0 },
    };
  } catch (error) {
    const reason = describeError(error).replace(/ \(.*/, '');
    return {
      state: 'warning',
      message: `${reason}: the policy stays in force, but cannot be changed; start most hosts with etcd, see \`weir cluster status\``,
    };
  }
}

/** When a map for connections is full, it evicts the least recently used entry. All other maps reject new entries. */
function maps({ datapath, enlargedMaps = [] }: Parts): api.Component {
  const usage = mapUsageOf(datapath);
  const nearlyFull = usage.filter(({ used, size }) => used >= size * HIGH_USAGE);
  const details = Object.fromEntries(usage.map(({ name, used, size }) => [name, `${used}/${size}`]));
  const names = nearlyFull.map(({ name, used, size }) => `${name} ${used}/${size}`).join(', ');
  const warnings = usage
    .filter(({ name }) => enlargedMaps.includes(name))
    .map(({ name, size }) => `${name} is larger than configured: set --bpf-map-size ${name}=${size}`);
  if (nearlyFull.length > 0) warnings.unshift(`${names}: enlarge with --bpf-map-size`);
  if (warnings.length === 0) return { state: 'ok', message: 'none is nearly full', details };
  return { state: 'warning', message: warnings.join('; '), details };
}

async function docker({ docker, config }: Parts): Promise<api.Component> {
  try {
    await withinMs(PING_MS, (signal) => docker.networks(signal));
    return { state: 'ok', message: `connected to ${config.dockerSocket}` };
  } catch {
    return {
      state: 'warning',
      message: `cannot connect to ${config.dockerSocket}: existing containers keep working, new ones wait for their labels`,
    };
  }
}

function datapath({ datapath }: Parts): api.Component {
  const { generation, size, capacity } = datapath.policyMap;
  const warnings = datapath.problems.list();
  if (size > capacity * NEARLY_FULL) warnings.push(`policy uses ${size} of ${capacity} entries`);
  const attached = `programs attached to ${datapath.endpoints.list().length} endpoints`;
  const segments = datapath.localSegments ? ['large TCP segments between containers'] : [];
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [attached, ...segments, ...warnings].join(', '),
    details: { generation, policyEntries: size, policyCapacity: capacity },
  };
}

function services({ datapath, services }: Parts): api.Component {
  const { socketsRefused } = datapath;
  const found = services.list();
  const warnings: string[] = [];
  if (socketsRefused !== undefined) warnings.push(`not reachable from the host itself: ${socketsRefused}`);
  for (const { service, reason } of services.unpublished())
    warnings.push(`${service} is not completely in force: ${reason}`);
  const ofServices = found.reduce((sum, { hostPorts }) => sum + hostPorts.length, 0);
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [`${datapath.services.count + ofServices} ports published`, ...warnings].join(', '),
  };
}

function uplink({ datapath }: Parts): api.Component {
  const found = datapath.uplinks.current;
  if (found.length === 0)
    return { state: 'warning', message: 'none: containers cannot reach other hosts; set one with --uplink' };
  const names = found.map(({ name, ipv4, ipv6, mtu }) => {
    const addresses = [ipv4, ipv6].filter(Boolean).join(', ');
    return `${name} (${addresses || 'no address'}, MTU ${mtu})`;
  });
  return {
    state: found.some(({ ipv4, ipv6 }) => (ipv4 ?? ipv6) !== undefined) ? 'ok' : 'warning',
    message: names.join(', '),
  };
}

function firewall({ datapath }: Parts): api.Component {
  if (datapath.isLeftOpen()) {
    const fix = 'unless it is meant to be a router, run `iptables -P FORWARD DROP` or reboot';
    return {
      state: 'warning',
      message: `the previous version of weir may have made this host forward all packets: ${fix}`,
    };
  }
  const bypassed = datapath.uplinks.bypassedRules();
  if (bypassed.length === 0) return { state: 'ok', message: 'the host has no rules for forwarded traffic' };
  return {
    state: 'warning',
    message: `traffic of weir networks bypasses the host's ${bypassed.join(', ')}: restrict containers with weir's policy (docs/host.md)`,
  };
}

function ipam({ ipam }: Parts): api.Component {
  const pools = ipam.list();
  const used = pools.reduce((sum, { allocated }) => sum + allocated, 0);
  const warnings = [
    ...ipam.conflicts().map(({ subnet, route }) => `${subnet} overlaps the host's route to ${route}`),
    ...pools.filter(({ isFull }) => isFull).map(({ cidr }) => `${cidr} is full`),
  ];
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [`${used} addresses of ${pools.length} subnets in use`, ...warnings].join('; '),
  };
}

function endpoints({ endpoints }: Parts): api.Component {
  const list = endpoints.list();
  const waiting = list.filter((endpoint) => endpoint.state === 'waiting-for-identity').length;
  const message = `${list.length} endpoints${waiting > 0 ? `, ${waiting} are waiting for their labels` : ''}`;
  return { state: waiting > 0 ? 'warning' : 'ok', message };
}

/** Warns about rules in labels of containers that can bypass them through another network. */
function unprotected({ files, networks, config }: Parts): string | undefined {
  if (config.policyLabels === 'off') return undefined;
  const names = files.unprotected((id) => networks.find(id) !== undefined);
  if (names.length === 0) return undefined;
  return `rules in labels do not apply on networks of other drivers: disconnect ${names.join(', ')} from them`;
}

/** Warns about addresses of allowed DNS names that a limit keeps unreachable. */
function refusedNames({ learnedNames, endpoints }: Parts): string | undefined {
  const refused = learnedNames.refused();
  const last = refused.at(-1);
  if (last === undefined) return undefined;
  const container = endpoints.list().find(({ containerId }) => containerId === last.container)?.containerName;
  const others = refused.length > 1 ? ` and ${refused.length - 1} other names` : '';
  return `${container ?? 'a container'} cannot reach new addresses of ${last.name}${others}: ${last.reason}`;
}

function policy(parts: Parts): api.Component {
  const { policy, config } = parts;
  const message = `revision ${policy.revision}, ${policy.rules.length} rules, mode ${config.policyMode}`;
  const excluded = excludedLabels(policy.rules, config.labels);
  const warnings = [
    policy.problem,
    parts.policyLabels.problem,
    excluded,
    unprotected(parts),
    refusedNames(parts),
  ].filter((warning) => warning !== undefined);
  return { state: warnings.length > 0 ? 'warning' : 'ok', message: [message, ...warnings].join('; ') };
}

function monitor({ monitor, datapath }: Parts): api.Component {
  const lost = lostEvents(datapath);
  return {
    state: 'ok',
    message: `${monitor.subscribers} subscribers, ${lost} events lost`,
    details: { lost },
  };
}

/** Reports failing background tasks and unhandled promise rejections. */
function tasks({ supervisor }: Parts): api.Component {
  const { failing, rejections } = supervisor;
  const details = { failing: failing.length, unhandledRejections: rejections };
  if (failing.length > 0) {
    const reasons = failing.map(({ name, reason }) => `cannot ${name}, trying again: ${reason}`);
    return { state: 'warning', message: reasons.join('; '), details };
  }
  if (rejections === 0) return { state: 'ok', message: 'all background tasks work', details };
  const message = `${rejections} unhandled rejections: a bug, please report the log`;
  return { state: 'warning', message, details };
}
