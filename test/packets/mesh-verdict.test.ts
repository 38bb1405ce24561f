/** Random policies, partly with `weir:cluster`, for connections to a container of another cluster. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import * as fc from 'fast-check';
import { meshIdentity } from '../../base/identity/index.ts';
import { EndpointFlag } from '../../bpf/index.ts';
import { type EgressItem, type LabelSelector, parsePolicy, type Rule, trace } from '../../policy/index.ts';
import type { ModelPeer } from '../../policy/resolve/model.test-support.ts';
import * as random from '../../policy/resolve/random-policy.test-support.ts';
import { CASTS } from '../support/cast.ts';
import { isLong } from '../support/long.ts';
import { needsLinux } from '../support/needs.ts';
import { leaving, packetFrom } from './case.ts';
import { EnforcedRig, MESH_NETWORKS, PLACES } from './enforced-rig.ts';
import { placeAway, setPath } from './other-host.ts';
import { sharedRig } from './rig.ts';
import { SEED } from './seed.ts';

const POLICIES = isLong ? 300 : 40;
const VERDICT = 5;
const IDENTITY = meshIdentity(3, 1000);
const ADDRESSES = { IPv4: '10.222.0.9', IPv6: 'fd12:3456:789a::9' };
const [CLIENT] = PLACES;

const rig = sharedRig();
const enforced = new EnforcedRig(rig);
after(() => enforced.close());

const inMesh = fc
  .tuple(random.subject, fc.constantFrom(...MESH_NETWORKS))
  .map(([peer, network]): ModelPeer => {
    const { labels = [], networks = [] } = peer.kind === 'endpoint' ? peer : {};
    return { kind: 'endpoint', labels, networks: [...networks.filter((each) => each !== network), network] };
  });
const scene = fc.record({
  texts: random.rulesWithAuthentication,
  cluster: fc.constantFrom(undefined, 'us', 'us', 'eu'),
  client: inMesh,
  server: inMesh,
  context: random.context,
  cast: fc.constantFrom(...CASTS),
});

function withCluster(rules: Rule[], cluster: string | undefined): Rule[] {
  if (cluster === undefined) return rules;
  const named = (each: LabelSelector): LabelSelector => ({
    ...each,
    matchLabels: { ...each.matchLabels, 'weir:cluster': cluster },
  });
  const items = (list: EgressItem[]): EgressItem[] =>
    list.map((item) => (item.toEndpoints ? { ...item, toEndpoints: item.toEndpoints.map(named) } : item));
  return rules.map((rule) => ({
    ...rule,
    ...(rule.egress && { egress: items(rule.egress) }),
    ...(rule.egressDeny && { egressDeny: items(rule.egressDeny) }),
  }));
}

let sourcePort = 1024;

function verdictOf(address: string, destinationPort: number): { reason: number; rule: number } | undefined {
  const where = leaving(CLIENT);
  const packet = packetFrom(CLIENT, address).tcp({ sourcePort: sourcePort++, destinationPort, flags: 'S' });
  return rig
    .send(where.program, where.device, packet.bytes(), where)
    .events.find(({ type }) => type === VERDICT);
}

test(
  'datapath and trace agree on connections to another cluster',
  needsLinux('5.15', 'ingress_ifindex of a test run'),
  async (run) => {
    const seen = { allowed: 0, denied: 0, byRule: 0 };
    setPath(rig, 'encrypted');
    const property = fc.property(scene, ({ texts, cluster, client, server, context, cast }) => {
      enforced.become(withCluster(parsePolicy(JSON.stringify(texts), 'random'), cluster), [client], context);
      const placed = rig.maps.endpoint.get(CLIENT.ip4)!;
      rig.place(CLIENT, { ...placed, flags: placed.flags | EndpointFlag.ENDPOINT_MESH });
      const sides = {
        source: enforced.labelsOf(client),
        destination: [...enforced.labelsOf(server), 'weir:cluster=us'],
      };
      const disconnect = enforced.connect(IDENTITY, sides.destination);
      placeAway(rig, ADDRESSES[cast.family], { identity: IDENTITY, network: 0, groups: [] });
      const ports = [1, 64, 80, 81, 443, 1024];
      const verdicts = ports.map((port) => verdictOf(ADDRESSES[cast.family], port));
      disconnect();
      for (const [at, port] of ports.entries()) {
        const traced = trace(
          enforced.compiled,
          { ...sides, dports: [{ port, protocol: 'TCP' }] },
          enforced.context,
        );
        const { reason, rule } = verdicts[at] ?? assert.fail('no verdict');
        assert.equal(traced.verdict, reason === 0 ? 'allowed' : 'denied', traced.reason);
        assert.equal(traced.matched[0]?.rule, reason === 133 ? undefined : rule, traced.reason);
        seen[reason === 0 ? 'allowed' : 'denied']++;
        if (rule > 0) seen.byRule++;
      }
    });
    await fc.assert(property, { numRuns: POLICIES, seed: SEED });
    run.diagnostic(JSON.stringify(seen));
    assert.ok(Math.min(...Object.values(seen)) > 0, `one-sided: ${JSON.stringify(seen)}`);
  },
);
