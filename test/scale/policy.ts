/**
 * Measures how long this host takes to put a new identity and a new policy into force, with the rules and identities of a
 * large cluster. Run by bench/policy-scale.
 */
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';
import { simulateDatapath } from './datapath.ts';

const [IDENTITIES, RULES, LOCAL] = [5_000, 1_000, 100];
const APPS = 500;
const FIRST = 256;
const ROUNDS = 21;
/** Target for one new identity, in ms. */
const MAX_MS = 50;

function labelsOf(number: number): string[] {
  return [
    `container:app=${number % APPS}`,
    `container:tier=${number % 7}`,
    `container:release=${number}`,
    `weir:network=net${number % 5}`,
  ];
}

/** Most rules select one application, and some many of them. */
function ruleOf(number: number): unknown {
  const isBroad = number % 400 === 0;
  const selector = isBroad
    ? { matchExpressions: [{ key: 'tier', operator: 'NotIn', values: [String(number % 7)] }] }
    : { matchLabels: { app: String(number % APPS) } };
  const peer = isBroad ? { tier: String(number % 7) } : { app: String((number * 7) % APPS) };
  return {
    endpointSelector: selector,
    ingress: [
      { fromEndpoints: [{ matchLabels: peer }], toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }] },
    ],
  };
}

/** Returns the CPU time in ms, which does not depend on other processes. */
function timed(run: () => void): number {
  const begin = process.cpuUsage();
  run();
  const { user, system } = process.cpuUsage(begin);
  return (user + system) / 1000;
}

function print(what: string, times: number[], limit?: number): void {
  const median = times.toSorted((a, b) => a - b)[Math.floor(times.length / 2)] ?? 0;
  const target = limit === undefined ? '' : `  target: ${limit} ms`;
  console.log(`${what.padEnd(60)} ${median.toFixed(1).padStart(8)} ms${target}`);
  if (limit !== undefined && median > limit) process.exitCode = 1;
}

const rules: Rule[] = parsePolicy(
  JSON.stringify(Array.from({ length: RULES }, (_, at) => ruleOf(at))),
  'bench',
);
const supervisor = new Supervisor(silentLog);
const context = { mode: 'default', groupOf: (name: string) => Number(name.slice(3)) + 2 } as const;
const { enforcement, policyMap } = simulateDatapath({
  ...{ address: '192.0.2.1', context, supervisor },
  onRemote: () => {},
});
enforcement.apply(rules);
for (let number = 0; number < IDENTITIES; number++)
  if (number % (IDENTITIES / LOCAL) === 0) enforcement.addIdentity(FIRST + number, labelsOf(number));
  else enforcement.addPeer(FIRST + number, labelsOf(number));
console.log(`${IDENTITIES} identities, ${RULES} rules, ${LOCAL} identities of this host`);
print('start: all entries', [timed(() => enforcement.commit())]);
console.log(`${policyMap.size} entries in the policy map`);
const rounds = Array.from({ length: ROUNDS }, (_, round) => IDENTITIES + 13 * round);
print(
  'new identity of another host',
  rounds.map((number) => timed(() => enforcement.addPeer(FIRST + number, labelsOf(number)))),
  MAX_MS,
);
print(
  'new identity of this host',
  rounds.map((number) => timed(() => enforcement.addIdentity(FIRST + number + 1, labelsOf(number + 1)))),
  MAX_MS,
);
print(
  'changed policy',
  rounds.slice(0, 5).map((round) => timed(() => enforcement.apply(rules.slice(0, RULES - (round % 2))))),
);
await supervisor.stop();
