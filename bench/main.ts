/** Runs the benchmarks one after the other on one host and prints a table for each. */
import { parseArgs } from 'node:util';
import { describeError } from '../base/core/index.ts';
import type { Family } from '../base/core/index.ts';
import { adopt } from './adopt.ts';
import type { Bench } from './bench.ts';
import { betweenHosts } from './between-hosts.ts';
import { blockDomains } from './block-domains.ts';
import { blockImport } from './block-import.ts';
import { blockXdp } from './block-xdp.ts';
import { bridgesOn, bridgesStart, bridgesTraffic } from './bridges.ts';
import { cniAdd } from './cni-add.ts';
import { commands } from './commands/commands.ts';
import { connectRate } from './connect-rate.ts';
import { clusterJoins } from './cluster-joins.ts';
import { convergence } from './convergence.ts';
import { deadHost } from './dead-host.ts';
import { dnsAddresses } from './dns-addresses.ts';
import { dnsDenial } from './dns-denial.ts';
import { dnsLookups } from './dns-lookups.ts';
import { dnsRules } from './dns-rules.ts';
import { dnsSiblings } from './dns-siblings.ts';
import { dockerApi } from './docker-api.ts';
import { dockerRun } from './docker-run.ts';
import { dockerdRestart } from './dockerd-restart.ts';
import { edgeFirewall } from './edge-firewall.ts';
import { egressStream } from './egress-stream.ts';
import { encrypted } from './encrypted.ts';
import { floatingFailover } from './floating-failover.ts';
import { floating } from './floating.ts';
import { evidence } from './evidence.ts';
import { flows } from './flows.ts';
import { clusterFootprint, footprint } from './footprint.ts';
import { protectNames } from './protect-names.ts';
import { protectTrial } from './protect-trial.ts';
import { hostStack } from './host-stack.ts';
import { clusterIp } from './kubernetes/cluster-ip.ts';
import { kubernetesMemory } from './kubernetes/memory.ts';
import { policyChange } from './kubernetes/policy-change.ts';
import { podCount } from './kubernetes/pod-count.ts';
import { podStart } from './kubernetes/pod-start.ts';
import { meshNewContainer } from './mesh-new-container.ts';
import { meshScale } from './mesh-scale.ts';
import { meshRoundTrip, meshStream } from './mesh-traffic.ts';
import { outsideStream } from './outside-stream.ts';
import { pluginCalls } from './plugin-calls.ts';
import { policyImport } from './policy-import.ts';
import { policySize } from './policy-size.ts';
import { formatReport, missed } from './report.ts';
import { publishedPort } from './published-port.ts';
import { firstRequest } from './proxy/first-request.ts';
import { handshakes } from './proxy/handshakes.ts';
import { https } from './proxy/https.ts';
import { checker } from './proxy/checker.ts';
import { requests } from './proxy/requests.ts';
import { serverName } from './proxy/server-name.ts';
import { roundTrip } from './round-trip.ts';
import { sandbox } from './sandbox/sandbox.ts';
import { service } from './service.ts';
import { serviceCount } from './service-count.ts';
import { blockStalls, clusterStalls, historyStalls, joinStalls, policyStalls, setStalls } from './stalls.ts';
import { Testbed } from './testbed.ts';
import { stream } from './stream.ts';

const BENCHES: Record<string, { run: Bench; rounds: number }> = {
  'docker-run': { run: dockerRun, rounds: 15 },
  adopt: { run: adopt, rounds: 3 },
  'cni-add': { run: cniAdd, rounds: 41 },
  'docker-api': { run: dockerApi, rounds: 301 },
  'dockerd-restart': { run: dockerdRestart, rounds: 3 },
  'plugin-calls': { run: pluginCalls, rounds: 9 },
  stream: { run: stream, rounds: 21 },
  'outside-stream': { run: outsideStream, rounds: 101 },
  'egress-stream': { run: egressStream, rounds: 41 },
  'host-stack': { run: hostStack, rounds: 41 },
  'edge-firewall': { run: edgeFirewall, rounds: 101 },
  'round-trip': { run: roundTrip, rounds: 101 },
  'connect-rate': { run: connectRate, rounds: 101 },
  'bridges-traffic': { run: bridgesTraffic, rounds: 61 },
  'bridges-start': { run: bridgesStart, rounds: 100 },
  'bridges-on': { run: bridgesOn, rounds: 3 },
  flows: { run: flows, rounds: 5 },
  // This runs before all benchmarks with services. Those outlast their containers, and make the resolver answer lookups.
  'dns-lookups': { run: dnsLookups, rounds: 15 },
  'published-port': { run: publishedPort, rounds: 9 },
  floating: { run: floating, rounds: 101 },
  service: { run: service, rounds: 9 },
  'service-count': { run: serviceCount, rounds: 11 },
  'between-hosts': { run: betweenHosts, rounds: 21 },
  encrypted: { run: encrypted, rounds: 15 },
  'mesh-stream': { run: meshStream, rounds: 15 },
  'mesh-round-trip': { run: meshRoundTrip, rounds: 21 },
  'mesh-new-container': { run: meshNewContainer, rounds: 21 },
  'mesh-scale': { run: meshScale, rounds: 1 },
  'cluster-joins': { run: clusterJoins, rounds: 1 },
  convergence: { run: convergence, rounds: 100 },
  'floating-failover': { run: floatingFailover, rounds: 5 },
  'dead-host': { run: deadHost, rounds: 3 },
  'dns-denial': { run: dnsDenial, rounds: 9 },
  'dns-rules': { run: dnsRules, rounds: 9 },
  'dns-addresses': { run: dnsAddresses, rounds: 9 },
  'dns-siblings': { run: dnsSiblings, rounds: 31 },
  'protect-names': { run: protectNames, rounds: 1 },
  'protect-trial': { run: protectTrial, rounds: 15 },
  evidence: { run: evidence, rounds: 15 },
  requests: { run: requests, rounds: 15 },
  https: { run: https, rounds: 15 },
  'first-request': { run: firstRequest, rounds: 31 },
  checker: { run: checker, rounds: 15 },
  'server-name': { run: serverName, rounds: 15 },
  handshakes: { run: handshakes, rounds: 7 },
  sandbox: { run: sandbox, rounds: 7 },
  commands: { run: commands, rounds: 3 },
  'block-domains': { run: blockDomains, rounds: 11 },
  'block-import': { run: blockImport, rounds: 7 },
  'stalls-set': { run: setStalls, rounds: 3 },
  'stalls-block': { run: blockStalls, rounds: 3 },
  'stalls-policy': { run: policyStalls, rounds: 3 },
  'stalls-history': { run: historyStalls, rounds: 3 },
  'stalls-join': { run: joinStalls, rounds: 1 },
  'stalls-cluster': { run: clusterStalls, rounds: 1 },
  'block-xdp': { run: blockXdp, rounds: 21 },
  'policy-import': { run: policyImport, rounds: 15 },
  'policy-size': { run: policySize, rounds: 11 },
  footprint: { run: footprint, rounds: 1 },
  'cluster-footprint': { run: clusterFootprint, rounds: 1 },
  'kubernetes-pod-start': { run: podStart, rounds: 15 },
  'kubernetes-pod-count': { run: podCount, rounds: 21 },
  'kubernetes-policy': { run: policyChange(200), rounds: 15 },
  'kubernetes-policy-10': { run: policyChange(2000), rounds: 15 },
  'kubernetes-cluster-ip': { run: clusterIp(10), rounds: 31 },
  'kubernetes-cluster-ip-5000': { run: clusterIp(5_000), rounds: 31 },
  'kubernetes-memory': { run: kubernetesMemory(1), rounds: 1 },
  'kubernetes-memory-10': { run: kubernetesMemory(10), rounds: 1 },
};

/** They run only when they are named. */
const OF_KUBERNETES = Object.keys(BENCHES).filter((name) => name.startsWith('kubernetes-'));

/** Benchmarks that do not depend on the address family, or use IPv4 from outside. */
const IPV4_ONLY = new Set([
  ...OF_KUBERNETES,
  'floating-failover',
  'dead-host',
  'block-domains',
  'block-import',
  'block-xdp',
  'cni-add',
  'commands',
  ...['dockerd-restart', 'plugin-calls', 'published-port', 'service', 'service-count', 'between-hosts'],
  ...[
    'cluster-joins',
    'cluster-footprint',
    'convergence',
    'dns-addresses',
    'dns-denial',
    'dns-rules',
    'dns-siblings',
    'outside-stream',
    'docker-api',
  ],
  'requests',
  'https',
  'first-request',
  'checker',
  'server-name',
  'handshakes',
  'sandbox',
  'encrypted',
  ...Object.keys(BENCHES).filter((name) => /^(mesh|stalls|bridges)-/.test(name)),
  'egress-stream',
  'host-stack',
  'edge-firewall',
  'floating',
  'protect-names',
  'protect-trial',
  'evidence',
]);

const ARGUMENTS = {
  allowPositionals: true,
  options: { rounds: { type: 'string' }, ipv6: { type: 'boolean' } },
} as const;

function fail(text: string): never {
  process.stderr.write(`bench/run: ${text}\n`);
  process.exit(2);
}

function parse(): ReturnType<typeof parseArgs<typeof ARGUMENTS>> {
  try {
    return parseArgs(ARGUMENTS);
  } catch (error) {
    return fail(describeError(error));
  }
}

function readArguments(): { names: string[]; rounds: number | undefined; family: Family } {
  const { values, positionals } = parse();
  const unknown = positionals.find((name) => !(name in BENCHES));
  if (unknown !== undefined) fail(`no bench ${unknown}; there are ${Object.keys(BENCHES).join(', ')}`);
  const rounds = values.rounds === undefined ? undefined : Number(values.rounds);
  if (rounds !== undefined && !(Number.isInteger(rounds) && rounds > 0))
    fail('--rounds must be a positive integer');
  const usual = Object.keys(BENCHES).filter((name) => values.ipv6 !== true || !IPV4_ONLY.has(name));
  const [other] = positionals.filter((name) => !usual.includes(name));
  if (other !== undefined) fail(`${other} does not support IPv6; supported are ${usual.join(', ')}`);
  const names = positionals.length > 0 ? positionals : usual.filter((name) => !OF_KUBERNETES.includes(name));
  return { names, rounds, family: values.ipv6 === true ? 6 : 4 };
}

/** Returns what has missed its target. A benchmark that fails may leave the host in any state, so the next gets a new one. */
async function runAll({ names, rounds, family }: ReturnType<typeof readArguments>): Promise<string[]> {
  const all: string[] = [];
  let testbed = await Testbed.start(family);
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => void testbed[Symbol.asyncDispose]().then(() => process.exit(1)));
  for (const name of names) {
    const bench = BENCHES[name]!;
    try {
      const start = performance.now();
      const report = await bench.run(testbed, rounds ?? bench.rounds);
      console.log(formatReport(report));
      console.error(`${name} took ${Math.round((performance.now() - start) / 1000)} s\n`);
      all.push(...missed(report).map((what) => `${report.title}: ${what}`));
      await testbed.clear();
    } catch (error) {
      console.error(error);
      all.push(`${name} has failed: ${describeError(error)}`);
      await testbed[Symbol.asyncDispose]();
      testbed = await Testbed.start(family);
    }
  }
  await testbed[Symbol.asyncDispose]();
  return all;
}

const below = await runAll(readArguments());
if (below.length > 0) {
  console.log(`bars missed:\n${below.map((what) => `- ${what}`).join('\n')}`);
  process.exitCode = 1;
}
