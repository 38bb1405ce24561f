/** The rows for `weir run` and `weir allow`. They use the container `bot` and the secret of the row for HTTPS. */
import assert from 'node:assert/strict';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { IMAGE } from '../containers.ts';
import { runSandbox, untilRelayed } from '../sandbox-lab.ts';
import { getsForbidden, passes } from './attempts.ts';
import { DENIED, type Feature, KEY, METRICS } from './site.ts';
import { PATIENT_RESOLVER } from './workload.ts';

/** `more` has further options of `weir run`. */
export function sendsKey(...more: string[]): NonNullable<Feature['allows']>[string] {
  return async (site, mark) => {
    const urls = [`https://api.example/v1/${mark}`, `https://api.example/${DENIED}-${mark}`];
    const options = ['--allow', 'api.example:443 GET /v1/.*', '--secret', 'key', ...more];
    const flags = ['--rm', '--env', PATIENT_RESOLVER];
    const { stderr } = await runSandbox(site.hosts[1], options, [...flags, IMAGE, 'curl', '-4sS', ...urls]);
    assert.match(stderr, /1 request, secret key\nweir: denied\n.*DENIED/);
    assert.equal(site.https.seen.find(({ line }) => line.endsWith(mark))?.headers['x-key'], KEY);
  };
}

export const SANDBOXES: readonly Feature[] = [
  {
    name: 'weir run',
    allows: {
      'a sandbox sends the key, and reports a denial': sendsKey(),
    },
  },
  {
    name: 'requests to localhost',
    allows: {
      'a sandbox reaches one path of a port of the host, and is told of the other': async (site) => {
        const port = Number(METRICS.split(':')[1]);
        const server = `localhost:${port}`;
        const curl = `curl -4sS -o /dev/null -w '%{http_code} ' ${server}/metrics ${server}/${DENIED}`;
        const { stdout, stderr } = await runSandbox(
          site.hosts[1],
          ['--allow', `${server} GET /metrics`],
          ['--rm', IMAGE, 'sh', '-c', `${untilRelayed(port)}; ${curl}`],
        );
        assert.match(stdout, /^200 Access denied[^]*403/, stdout + stderr);
      },
    },
  },
  {
    name: 'weir allow',
    allows: {
      'a path passes until its allow is removed, or its time is over': async (site, mark) => {
        const rule = 'api.example:443 GET /v2/.*';
        await site.hosts[1].weir('allow', 'bot', rule);
        await passes('bot', 'https://api.example/v2/')(site, mark);
        await site.hosts[1].weir('allow', 'bot', '--remove', rule);
        await getsForbidden('bot', `https://api.example/v2/${DENIED}-`)(site, mark);
        const allow = (time: string) =>
          site.hosts[1].weir('allow', 'bot', 'api.example:443 GET /v3/.*', '--for', time);
        await allow('1h');
        await passes('bot', 'https://api.example/v3/')(site, mark);
        await allow('1s');
        await eventually(async () =>
          assert.doesNotMatch(await site.hosts[1].weir('allow', 'bot', '--list'), /v3/),
        );
        await getsForbidden('bot', `https://api.example/v3/${DENIED}-`)(site, mark);
      },
    },
  },
];
