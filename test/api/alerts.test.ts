/** Runs the alert rules of examples/monitoring on series of outages and of slow faults, with `promtool test rules`. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { peer } from '../support/peers.ts';

const checkoutFile = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const RULES = checkoutFile('examples/monitoring/alerts.yml');
const [MINUTE, HOUR, DAY] = [60, 3_600, 86_400];
/** The interval of prometheus.yml. */
const SCRAPE = 15;
/** What remains of two minutes after the agent's comparison has noticed a fault, and a scrape has read it. */
const PAGE = 2 * MINUTE - 30 - SCRAPE;

/** A value, or a counter's growth in a second, by series. */
type Series = Record<string, number | { rate: number }>;

interface Case {
  alert: string;
  what: string;
  /** The series of the fault. It begins at the time 0. */
  series: Series;
  /** Series that come close to it. */
  healthy: Series;
  /** Seconds after which it does not fire yet, and after which it does. */
  between: [quiet: number, firing: number];
}

function outage(alert: string, what: string, name: string, [bad, good]: [number, number]): Case {
  return { alert, what, series: { [name]: bad }, healthy: { [name]: good }, between: [3 * SCRAPE, PAGE] };
}

const OUTAGES = [
  outage('WeirAgentDown', 'an agent that does not answer', 'up{job="weir"}', [0, 1]),
  outage(
    'WeirComponentFailure',
    'a host that does not forward',
    'weir_status{component="firewall",state="failure"}',
    [1, 0],
  ),
  outage('WeirStoreDown', 'a store that does not work', 'weir_kvstore_up{scope="cluster"}', [0, 1]),
  outage('WeirHostCutOff', 'a host that answers no probes', 'weir_node_reachable{node="two"}', [0, 1]),
  outage('WeirMeshDisconnected', 'a lost cluster', 'weir_mesh_cluster_connected{cluster="us"}', [0, 1]),
  outage(
    'WeirFloatingAddressUnheld',
    'an address without a holder',
    'weir_floating_holders{address="192.0.2.50"}',
    [0, 1],
  ),
];

/** Returns a case whose alert fires after about `seconds`. */
function slow(alert: string, what: string, seconds: number, [series, healthy]: [Series, Series]): Case {
  return { alert, what, series, healthy, between: [0.9 * seconds, 1.15 * seconds] };
}

function pair(
  name: string,
  bad: Series[string],
  good: Series[string],
  others: Series = {},
): [Series, Series] {
  return [
    { ...others, [name]: bad },
    { ...others, [name]: good },
  ];
}

const etcd = (hosts: number, members: number, healthy: number): Series => ({
  weir_nodes_all_num: hosts,
  weir_etcd_members: members,
  weir_etcd_members_healthy: healthy,
});
const counter = (name: string, others?: Series): [Series, Series] =>
  pair(name, { rate: 1 }, { rate: 0 }, others);
const EDGE = 'source="web",destination="db"';

const WARNINGS = [
  slow('WeirComponentWarning', 'a lasting warning', 30 * MINUTE, pair('weir_status{state="warning"}', 1, 0)),
  slow(
    'WeirFirewallOff',
    'a firewall left off',
    15 * MINUTE,
    pair('weir_host_firewall_mode{mode="off"}', 1, 0),
  ),
  slow(
    'WeirFirewallAuditing',
    'a firewall left in audit mode',
    7 * DAY,
    pair('weir_host_firewall_mode{mode="audit"}', 1, 0),
  ),
  slow(
    'WeirBlockListStale',
    'a list that is no longer imported',
    8 * DAY,
    pair('weir_block_import_timestamp_seconds{list="a"}', 0, 7 * DAY),
  ),
  slow(
    'WeirCertificateExpiring',
    'a certificate near its end',
    9 * DAY,
    pair('weir_certificate_expiry_timestamp_seconds{certificate="cluster"}', 30 * DAY, 120 * DAY),
  ),
  slow(
    'WeirSecretExpiring',
    'a secret near its end',
    9 * DAY,
    pair('weir_secret_expiry_timestamp_seconds{secret="a"}', 30 * DAY, 120 * DAY),
  ),
  slow('WeirEtcdMembersMissing', 'a member of etcd that is down', 10 * MINUTE, [
    etcd(3, 3, 2),
    etcd(3, 3, 3),
  ]),
  slow('WeirEtcdMembersMissing', 'three hosts with one member of etcd', 10 * MINUTE, [
    etcd(3, 1, 1),
    etcd(2, 1, 1),
  ]),
  slow('WeirEtcdMembersMissing', 'a member of etcd whose host is no longer counted', 10 * MINUTE, [
    etcd(2, 3, 2),
    etcd(5, 3, 3),
  ]),
  slow('WeirHostUnreachable', 'an absent host', 5 * MINUTE, pair('weir_unreachable_nodes', 1, 0)),
  slow('WeirMeshFault', 'a fault of a mesh', 5 * MINUTE, pair('weir_mesh_fault{cluster="us"}', 1, 0)),
  slow(
    'WeirEndpointWithoutIdentity',
    'a container without labels',
    5 * MINUTE,
    pair('weir_endpoint_state{endpoint_state="waiting-for-identity"}', 1, 0),
  ),
  slow('WeirMapNearlyFull', 'a full map', 10 * MINUTE, pair('weir_bpf_map_pressure', 0.95, 0.85)),
  slow(
    'WeirPoolNearlyFull',
    'a full pool',
    10 * MINUTE,
    pair('weir_ip_addresses', 95, 85, { weir_ipam_capacity: 100 }),
  ),
  slow('WeirEventsLost', 'lost events', 10 * MINUTE, counter('hubble_lost_events_total')),
  slow(
    'WeirPolicyDenials',
    'denied connections',
    10 * MINUTE,
    counter(`hubble_policy_verdicts_total{action="dropped",${EDGE}}`),
  ),
  slow(
    'WeirRequestDenials',
    'denied requests',
    10 * MINUTE,
    counter(`hubble_flows_processed_total{type="L7",verdict="DROPPED",${EDGE}}`),
  ),
  slow(
    'WeirDnsErrors',
    'failing queries',
    10 * MINUTE,
    counter('hubble_dns_responses_total{rcode="Server Failure"}'),
  ),
  slow(
    'WeirHttpErrors',
    'failing requests',
    10 * MINUTE,
    counter(`hubble_http_requests_total{status="503",${EDGE}}`, {
      [`hubble_http_requests_total{status="200",${EDGE}}`]: { rate: 9 },
    }),
  ),
];

const folder = temporaryFolder();

/** Asserts when the alert of a case fires, that no other one does, and that none does for the healthy series. */
function assertFires({ alert, series, healthy, between: [quiet, firing] }: Case, severity: string): void {
  const step = firing > DAY ? 12 * HOUR : firing > PAGE ? MINUTE : SCRAPE;
  const input = (all: Series): object[] =>
    Object.entries(all).map(([name, value]) => {
      const start = typeof value === 'number' ? `${value}+0` : `0+${value.rate * step}`;
      return { series: name, values: `${start}x${Math.ceil(firing / step)}` };
    });
  const expect = (seconds: number, ...labels: string[]): object => ({
    expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})',
    eval_time: `${Math.floor(seconds / step) * step}s`,
    exp_samples: labels.map((each) => ({ labels: each, value: 1 })),
  });
  const fired = `{alertname="${alert}",severity="${severity}"}`;
  const tests = [
    { input_series: input(series), promql_expr_test: [expect(quiet), expect(firing, fired)] },
    { input_series: input(healthy), promql_expr_test: [expect(firing)] },
  ].map((each) => ({ interval: `${step}s`, ...each }));
  const file = join(folder, 'test.yml');
  writeFileSync(file, JSON.stringify({ rule_files: [RULES], evaluation_interval: `${step}s`, tests }));
  const promtool = join(peer('promtool'), 'usr/bin/promtool');
  const { status, stdout, stderr } = spawnSync(promtool, ['test', 'rules', file], { encoding: 'utf8' });
  assert.equal(status, 0, stdout + stderr);
}

for (const each of OUTAGES)
  test(`${each.what} pages within two minutes, but not for a moment`, () => assertFires(each, 'critical'));
for (const each of WARNINGS)
  test(`${each.what} is a warning after some time`, () => assertFires(each, 'warning'));

test('each alert rule has a case, and uses only metrics and labels that the agent has', () => {
  const rules = readFileSync(RULES, 'utf8');
  const alerts = Array.from(rules.matchAll(/alert: (\w+)/g), ([, name]) => name);
  assert.deepEqual(new Set(alerts), new Set([...OUTAGES, ...WARNINGS].map(({ alert }) => alert)));
  const known = readFileSync(checkoutFile('test/interfaces/snapshots/metrics.txt'), 'utf8');
  for (const [, name, selector = ''] of rules.matchAll(/\b((?:weir|hubble)_\w+)(\{.*?\})?/g)) {
    const [, labels = ''] =
      new RegExp(`^${name} \\w+ \\{(.*)\\}`, 'm').exec(known) ?? assert.fail(`no metric ${name}`);
    for (const [, label = ''] of selector.matchAll(/(\w+)(?:=~?|!=)"/g))
      assert.ok(labels.split(', ').includes(label), `${name} has no label ${label}`);
  }
});
