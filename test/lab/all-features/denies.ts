/**
 * The clients with which features try their denies. Each needs a proof: a refusal, a drop event, or the counter of a rule.
 * A client that only runs out of time tries again with more, because a slow machine would hide a leak.
 */
import assert from 'node:assert/strict';
import { KeyedLock } from '../../../base/core/index.ts';
import { type Drop, lostWithProxies } from '../denials.ts';
import { type Result, sleep } from '../run.ts';
import { curl, kcatIn } from './attempts.ts';
import { addressOfName, type Attempt, NAMES, type Site } from './site.ts';

/** For each try of a client. */
const SECONDS = [1, 2, 4, 8, 16, 30, 30, 30];
/** Exit codes of curl for a connection that was refused, or ended in or after its TLS handshake. */
const REFUSED = new Set([7, 35, 52, 55, 56]);

/** Each curl has a source port of its own, by which its drop event is found. Masquerading keeps ports of this range. */
let lastPort = 20_000;
/** Clients that have the same counter take turns. */
const counting = new KeyedLock();

/** Repeats a client until `isProven` for its result. */
async function prove(
  client: (seconds: number) => Promise<Result>,
  isProven: (result: Result) => boolean | Promise<boolean>,
): Promise<void> {
  const results: string[] = [];
  for (const seconds of SECONDS) {
    const end = Date.now() + seconds * 1000;
    const result = await client(seconds);
    if (await isProven(result)) return;
    results.push(`${result.stdout} ${result.stderr.trim()}`);
    await sleep(Math.max(0, end - Date.now()));
  }
  assert.fail(`neither refused nor dropped: ${results.join('; ')}`);
}

function isRefusal({ code, stdout, stderr }: Result): boolean {
  assert.match(stdout, /^(000|[45]\d\d)/, `status ${stdout} ${stderr}`);
  return stdout.startsWith('4') || REFUSED.has(code);
}

/** Returns a function that says whether such a SYN was dropped from now on. */
function watchFor(site: Site, isMeant: (drop: Drop) => boolean): () => boolean {
  const first = site.drops.length;
  const isAmong = (drops: Drop[]): boolean => drops.some((drop) => drop.isSyn && isMeant(drop));
  return () => isAmong(site.drops.slice(first)) || isAmong([...site.withoutAgent].flatMap(lostWithProxies));
}

/** Returns flags with which curl needs no DNS for the sites outside. */
function resolved(): string[] {
  return NAMES.flatMap((name) =>
    [80, 81, 443].flatMap((port) => ['--resolve', `${name}:${port}:${addressOfName(name)}`]),
  );
}

/** The request is refused, or its connection is dropped with an event. */
export function fails(from: string, url: string, ...flags: string[]): Attempt {
  return async (site, mark) => {
    const ports: unknown[] = [];
    const hasDrop = watchFor(site, ({ source }) => ports.includes(source.port));
    const names = site.withoutAgent.size === 0 ? [] : resolved(); // queries wait for the agent
    const client = (seconds: number): Promise<Result> => {
      ports.push(++lastPort);
      return curl(site, from, url + mark, [
        '-m',
        `${seconds}`,
        '--local-port',
        `${lastPort}`,
        ...names,
        ...flags,
      ]);
    };
    await prove(client, (result) => isRefusal(result) || hasDrop());
  };
}

/** The query for the name of the URL is refused, and the request fails although the client knows the address. */
export function failsByName(from: string, url: string): Attempt {
  return async (site, mark) => {
    const lookUp = (seconds: number): Promise<Result> =>
      site.workload.attempt(from, ['nslookup', '-type=a', `-timeout=${seconds}`, new URL(url).hostname]);
    if (site.withoutAgent.size === 0)
      await prove(lookUp, ({ stdout }) => {
        assert.doesNotMatch(stdout, /^Name:/m);
        return /REFUSED|NXDOMAIN/.test(stdout);
      });
    await fails(from, url, ...resolved())(site, mark);
  };
}

/** The query gets NXDOMAIN. Without an agent it waits, for which there is no event, so it only must get no address. */
export function isUnresolved(from: string, ...nameAndServer: string[]): Attempt {
  return (site) =>
    prove(
      (seconds) =>
        site.workload.attempt(from, ['nslookup', '-type=a', `-timeout=${seconds}`, ...nameAndServer]),
      ({ stdout }) => {
        assert.doesNotMatch(stdout, /^Name:/m);
        return site.withoutAgent.size > 0 || stdout.includes('NXDOMAIN');
      },
    );
}

/** For rules without events: the client gets no handshake, and is refused or the number that `count` returns grows. */
export function isCounted(
  count: (site: Site) => Promise<number>,
  from: string,
  url: string,
  ...flags: string[]
): Attempt {
  return (site, mark) =>
    counting.run(count.name, async () => {
      const before = await count(site);
      const client = (seconds: number): Promise<Result> =>
        curl(site, from, url + mark, ['-m', `${seconds}`, '-w', '%{http_code} %{num_connects}', ...flags]);
      await prove(client, async ({ code, stdout }) => {
        assert.equal(stdout, '000 0', 'status, and number of connections');
        return REFUSED.has(code) || (await count(site)) > before;
      });
    });
}

/** The broker's proxy refuses what kcat does with these flags, or the connection is dropped with an event. */
export function kafkaFails(from: string, flags: string): Attempt {
  return async (site, mark) => {
    // Where Docker forwards queries from the host, the name of another host's container resolves only with an agent.
    const [address, broker] = [from, 'kafka'].map((name) => site.workload.addressOf(name));
    const hasDrop = watchFor(
      site,
      ({ source, destination }) => source.ip === address && destination.port === 9092,
    );
    await prove(
      (seconds) => kcatIn(site, from, seconds, broker)(flags, mark),
      ({ code, stdout, stderr }) => {
        assert.ok(code !== 0 && stdout === '', `exit code ${code} ${stdout}`);
        return /authorization failed/.test(stderr) || hasDrop();
      },
    );
  };
}
