/** The clients with which features try their allows. */
import assert from 'node:assert/strict';
import { servicesOf } from '../api.ts';
import { type Result, run, until } from '../run.ts';
import { sharingPorts } from '../shared-ports.ts';
import type { Attempt } from './site.ts';
import type { Site } from './site.ts';

/** An exit code of curl. */
const NOT_RESOLVED = 6;

/** An allowed client has time for a slow machine. */
export const ALLOWED_SECONDS = 30;

/** Runs curl in a container, on the machine `world`, or on the first `host`. `{NAME}` in the URL is the address of a container. */
export function curl(site: Site, from: string, url: string, flags: string[]): Promise<Result> {
  const target = url.replace(/\{(\w+)\}/, (_, name: string) => site.workload.addressOf(name));
  const command = [
    'curl',
    '-4sS',
    '--noproxy',
    '*',
    '-o',
    '/dev/null',
    '-w',
    '%{http_code}',
    ...flags,
    target,
  ];
  if (from === 'host') return site.hosts[0].attempt(command);
  return from === 'world' ? site.world.attempt(command) : site.workload.attempt(from, command);
}

/**
 * A name's first answer waits until the proxy has its certificate. On a busy machine, that takes longer than a resolver
 * waits, and curl has no option for that time.
 */
async function curlAllowed(site: Site, from: string, url: string, flags: string[]): ReturnType<typeof curl> {
  for (const end = Date.now() + ALLOWED_SECONDS * 1000; ;) {
    const result = await curl(site, from, url, ['-m', `${ALLOWED_SECONDS}`, ...flags]);
    if (result.code !== NOT_RESOLVED || Date.now() > end) return result;
  }
}

/** The server gets a request for `url` followed by the mark, and the client its answer. */
export function passes(from: string, url: string, ...flags: string[]): Attempt {
  return async (site, mark) => {
    const { stdout, stderr } = await curlAllowed(site, from, url + mark, flags);
    assert.equal(stdout, '200', `status ${stdout} ${stderr}`);
    assert.ok(
      site.arrived().some((path) => path.endsWith(mark)),
      'the server has not seen the request',
    );
  };
}

/** Opens one connection after the other until the HTTPS server sees a resumed session. Each gets its answer. */
export function reconnects(from: string, url: string): Attempt {
  // Without `--fail-early`, curl exits with the result of the last URL, and a slow first lookup would not be repeated.
  const flags = ['--http1.1', '--fail-early', '-H', 'Connection: close'];
  return async (site, mark) => {
    const isResumed = async (): Promise<boolean> => {
      const { stdout, stderr } = await curlAllowed(site, from, `${url}[1-5]/${mark}`, flags);
      assert.equal(stdout, '200'.repeat(5), stderr);
      return site.https.seen.some((each) => each.isResumed && each.line.endsWith(mark));
    };
    await until('a session is resumed', isResumed, 8 * ALLOWED_SECONDS * 1000);
  };
}

/** The proxy answers with 403. Unlike `fails`, this promises that answer, so it belongs to the allows. */
export function getsForbidden(from: string, url: string, ...flags: string[]): Attempt {
  return async (site, mark) => {
    const { stdout, stderr } = await curlAllowed(site, from, url + mark, flags);
    assert.equal(stdout, '403', `status ${stdout} ${stderr}`);
  };
}

/** Each source port of the client has a connection to port 80 of a container, and one to its service. */
export function sharesPorts(from: string, backend: string, service: string): Attempt {
  return async ({ hosts, workload }) => {
    const services = await servicesOf(hosts[0]);
    const { address, port } = services.find(({ name }) => name === service)!.frontend;
    const targets = [
      [workload.addressOf(backend), 80],
      [address, port],
    ] as const;
    const command = sharingPorts(targets, { ports: 2, request: 'GET / HTTP/1.1\r\nHost: db\r\n\r\n' });
    await run(['nsenter', '--net', '-t', `${workload.pidOf(from)}`, ...command]);
  };
}

/** Returns a function that runs kcat in a container, for topic1 of the container `kafka`. `broker` is its name or address. */
export function kcatIn(
  site: Site,
  from: string,
  seconds: number,
  broker = 'kafka',
): (flags: string, input?: string) => Promise<Result> {
  const always = `timeout -s KILL ${seconds} kcat -b ${broker} -t topic1 -p 0 -m ${seconds} -X fetch.wait.max.ms=10`;
  return (flags, input = '') => site.workload.attempt(from, `${always} ${flags}`.split(' '), { input });
}
