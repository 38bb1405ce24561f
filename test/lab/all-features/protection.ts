/** The row of `weir protect` and `weir review`: two enforced containers on different hosts, and one decision. */
import assert from 'node:assert/strict';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { callApi } from '../api.ts';
import { decide, openEntries } from '../protect-lab.ts';
import { passes } from './attempts.ts';
import { fails } from './denies.ts';
import { NOTIFICATIONS } from './notifications.ts';
import { WEB_PAGE } from './page.ts';
import type { Feature } from './site.ts';

/** Returns a rule as `weir protect --export policy` prints it. */
function enforced(name: string, direction: string): object {
  return {
    labels: [`weir:protect=${name}`],
    description: 'enforced since 2026-03-01T00:00:00.000Z',
    endpointSelector: { matchLabels: { 'weir:name': name } },
    [direction]: [{}],
  };
}

/** Returns the rules and attempts for an enforced client on the first host and its enforced server. */
export function enforcedPair(client: string, server: string, stranger: string): Omit<Feature, 'name'> {
  const entry = `denied ${client} ${server} 80/tcp`;
  return {
    rules: [client, server].flatMap((name) => [enforced(name, 'ingress'), enforced(name, 'egress')]),
    allows: {
      'what the review on the other host has allowed': async (site, mark) => {
        const [first, second] = site.hosts;
        if (!JSON.stringify(await callApi(second, '/v1/protection')).includes(`${server}:80/tcp`)) {
          await eventually(async () => {
            await first.attemptIn(client, 'curl', '-m', '1', `http://${server}/`);
            assert.ok((await openEntries(second)).has(entry));
          });
          await decide(second, 'allow', entry);
        }
        await passes(client, `http://${server}/`)(site, mark);
      },
    },
    denies: {
      'another port': fails(client, `http://{${server}}:81/`),
      'another client': fails(stranger, `http://{${server}}/`),
    },
  };
}

const ENFORCED: Feature = {
  name: 'protection',
  containers: { guard: { host: 0 }, vault: { host: 1 } },
  ...enforcedPair('guard', 'vault', 'near'),
};

/** The webhooks report the denials between these containers. */
export const PROTECTION: readonly Feature[] = [ENFORCED, NOTIFICATIONS, WEB_PAGE];
