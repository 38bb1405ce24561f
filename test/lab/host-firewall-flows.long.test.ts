/** The host firewall explains itself: flows, traces, previews and suggestions, with both values of host-routing. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { EdgeLab, hostAddressFor, SERVED } from './edge-lab.ts';
import { HOST, SIDES, WORLD } from './host-stack-lab.ts';
import { type LabHost, WEIR } from './host.ts';
import type { Knock } from './knock.ts';

const edge = new EdgeLab('edgeflows');
const DENIED = '203.0.113.5';
const RULES = [
  { labels: ['name=open'], nodeSelector: {}, ingress: [{ fromCIDR: ['198.51.100.200/32'] }] },
  { labels: ['name=closed'], nodeSelector: {}, ingressDeny: [{ fromCIDR: [`${DENIED}/32`] }] },
];

function knock(from: string, port: number, isExpected: boolean, protocol: Knock['protocol'] = 'TCP'): Knock {
  return { from, to: hostAddressFor(from), protocol, port, isExpected };
}

async function expect(knocks: Knock[], container?: string): Promise<void> {
  assert.deepEqual(
    await edge.knock(knocks, container),
    knocks.map(({ isExpected }) => isExpected),
  );
}

async function hasFlows(host: LabHost, verdict: string, since: string, expected: string[]): Promise<void> {
  await eventually(async () => {
    const lines = await host.weir(
      'observe',
      '--since',
      since,
      '--verdict',
      verdict,
      '--to-identity',
      'host',
      '-o',
      'json',
    );
    const found = lines
      .split('\n')
      .filter(Boolean)
      .map((line) => {
        const { source, destination, reasonCode, ruleLabels } = (JSON.parse(line) as { weir: api.Flow }).weir;
        return [source.containerName ?? source.ip, destination.port, reasonCode, ...ruleLabels].join(' ');
      });
    assert.deepEqual(
      expected.filter((each) => !found.includes(each)),
      [],
      found.join('\n'),
    );
  });
}

for (const routing of ['kernel', 'direct'] as const) {
  edge.lab.test(
    `what the host firewall drops or audits is a flow with the host's port, with host-routing ${routing}`,
    async (host) => {
      await edge.begin(routing);
      await edge.replaceRules(RULES);
      const ports = [7, ...SERVED.published];
      const expected = [
        ...ports.flatMap((port) => [
          `${WORLD[4]} ${port} 242`,
          `${WORLD[6]} ${port} 242`,
          `${DENIED} ${port} 243 unspec:name=closed`,
        ]),
        'client 7 242',
      ];
      for (const [mode, verdict] of [
        ['audit', 'AUDIT'],
        ['enforce', 'DROPPED'],
      ] as const) {
        await host.weir('firewall', 'mode', mode);
        const since = new Date().toISOString();
        await expect(
          ports.flatMap((port) =>
            [WORLD[4], WORLD[6], DENIED].map((from) => knock(from, port, mode === 'audit')),
          ),
        );
        await expect([{ to: HOST[4], protocol: 'TCP', port: 7, isExpected: mode === 'audit' }], 'client');
        await hasFlows(host, verdict, since, expected);
      }
      assert.match(
        await host.weir('observe', '--all', '--verdict', 'DROPPED'),
        /:8200 .*Denied by the host firewall.*weir firewall status/,
      );
      assert.match(await host.weir('metrics', 'list'), /hubble_drop_total.*HOST_POLICY_DENIED/);
    },
  );

  edge.lab.test(
    `the suggestion for the host allows what was answered and nothing else, with host-routing ${routing}`,
    async (host) => {
      await edge.begin(routing);
      await host.weir('firewall', 'mode', 'audit');
      // other tests have other clients
      const [from, from6] =
        routing === 'kernel'
          ? ['198.51.100.130', '2001:db8:100:1::5']
          : ['198.51.100.200', '2001:db8:200::9'];
      const worked = [
        knock(from6, 7, true),
        knock(from, 7, true, 'UDP'),
        knock(from, 8100, true),
        knock(from, 8200, true),
        knock(from6, 8200, true, 'UDP'),
      ];
      // closed ports of the host, and published TCP ports on which nothing listens
      const scan = [9, 8101, 8102, 8201, 8202].flatMap((port) => [
        knock(from, port, false),
        ...(port % 100 === 1 ? [] : [knock(from, port, false, 'UDP')]),
      ]);
      await expect([...worked, ...scan]);
      const suggested = (): Promise<api.PolicySuggestion> => host.weirJson('policy', 'suggest', '--firewall');
      const own = ({ ingress }: api.PolicySuggestion): string[] =>
        ingress.filter((item) => item.includes(from) || item.includes(from6));
      const items = [
        `[${from6}]:7/tcp`,
        `${from}:7/udp`,
        `${from}:8100/tcp`,
        `${from}:8200/tcp`,
        `[${from6}]:8200/udp`,
      ];
      assert.deepEqual(own(await suggested()), items);
      await expect([{ to: HOST[4], protocol: 'TCP', port: 7, isExpected: true }], 'client');
      await host.weir('firewall', 'mode', 'enforce');
      await eventually(async () =>
        assert.doesNotMatch(await host.run(['nft', 'list', 'tables']), /weir-clients/),
      );
      const suggestion = await suggested();
      assert.deepEqual(own(suggestion), items);
      assert.ok(suggestion.ingress.includes('weir:name=client:7/tcp'), suggestion.ingress.join());
      await host.run([
        'sh',
        '-ec',
        (await host.weir('policy', 'suggest', '--firewall')).replace(/^weir/, WEIR),
      ]);
      await expect([
        ...worked,
        knock(from, 7, false),
        knock(from6, 8200, false),
        knock(from, 8100, false, 'UDP'),
      ]);
    },
  );
}

for (const routing of ['kernel', 'direct'] as const)
  edge.lab.test(
    `a flood of a published port leaves the flows of containers, with host-routing ${routing}`,
    async (host, context) => {
      await edge.begin(routing);
      await edge.replaceRules(RULES);
      await expect([{ to: SIDES[1].address, protocol: 'TCP', port: 7, isExpected: true }], 'client');
      await edge.router.run([edge.probe, 'send', 'a', HOST[4], '8200', '40000', '0', 'fresh']);
      const count = async (...filter: string[]): Promise<number> =>
        (await host.weir('observe', '--all', '--protocol', ...filter)).split('\n').filter(Boolean).length;
      await eventually(async () => assert.ok((await count('udp', '--to-port', '8200')) >= 100));
      assert.ok((await count('tcp', '--to-container', 'box', '--from-container', 'client')) > 0);
      context.diagnostic(`${await count('udp', '--to-port', '8200')} flows for 40,000 packets`);
    },
  );

edge.lab.test('a trace names the host firewall, the published port and the block list', async (host) => {
  await edge.begin('kernel');
  await edge.replaceRules(RULES);
  const trace = (source: string, destination: string, port: string): Promise<string> =>
    host.weir('policy', 'trace', '-s', source, '-d', destination, '--dport', port);
  assert.match(
    await trace(DENIED, 'host', '7/tcp'),
    /deny by rule 2 \(unspec:name=closed\)[^]*rule 2 denies it\nFinal verdict: DENIED/,
  );
  assert.match(
    await trace(WORLD[4], 'host', '8200'),
    /container box[^]*Host firewall verdict: denied\nIngress verdict: none[^]*published port[^]*DENIED/,
  );
  assert.match(
    await trace(WORLD[4], 'container-name:box', '7/tcp'),
    /host firewall 8200\/TCP: no rule allows it[^]*DENIED/,
  );
  assert.match(
    await trace('container-name:client', 'host', '8200/tcp'),
    /only the policy of containers[^]*ALLOWED/,
  );
  await host.weir('block', 'add', '198.51.100.200');
  assert.match(await trace('198.51.100.200', 'host', '7/tcp'), /block list manual[^]*DENIED/);
  await host.weir('block', 'delete', '198.51.100.200');
});

edge.lab.test('the preview of a host rule lists the open connection that it would cut', async (host) => {
  await edge.begin('kernel');
  host.machine.background(['busybox', 'nc', '-ll', '-p', '5432', '-e', 'cat']);
  await eventually(() => edge.router.run(['bash', '-c', `exec 3<>/dev/tcp/${HOST[4]}/5432`]));
  edge.router.background(['bash', '-c', `exec 3<>/dev/tcp/${HOST[4]}/5432; exec sleep inf`]);
  await eventually(async () => {
    const said = await host.weir('policy', 'import', '--dry-run', edge.fileOf(RULES));
    assert.match(said, /denied +world +host +23-\d+\/TCP[^]*open connections[^]*denied .*192.168.77.1:5432/);
  });
});
