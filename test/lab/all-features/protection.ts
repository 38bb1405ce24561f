/** The row of `weir protect` and `weir review`: two enforced containers on different hosts, and one decision. */
import assert from 'node:assert/strict';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { callApi } from '../api.ts';
import { decide, openEntries } from '../protect-lab.ts';
import { passes } from './attempts.ts';
import { fails } from './denies.ts';
import { NOTIFICATIONS } from './notifications.ts';
import type { Feature } from './site.ts';

const ENTRY = 'denied guard vault 80/tcp';

/** Returns a rule as `weir protect --export policy` prints it. */
function enforced(name: string, direction: string): object {
  return {
    labels: [`weir:protect=${name}`],
    description: 'enforced since 2026-03-01T00:00:00.000Z',
    endpointSelector: { matchLabels: { 'weir:name': name } },
    [direction]: [{}],
  };
}

const ENFORCED: Feature = {
  name: 'protection',
  containers: { guard: { host: 0 }, vault: { host: 1 } },
  rules: ['guard', 'vault'].flatMap((name) => [enforced(name, 'ingress'), enforced(name, 'egress')]),
  allows: {
    'what the review on the other host has allowed': async (site, mark) => {
      const [first, second] = site.hosts;
      if (!JSON.stringify(await callApi(second, '/v1/protection')).includes('vault:80/tcp')) {
        await eventually(async () => {
          await first.attemptIn('guard', 'curl', '-m', '1', 'http://vault/');
          assert.ok((await openEntries(second)).has(ENTRY));
        });
        await decide(second, 'allow', ENTRY);
      }
      await passes('guard', 'http://vault/')(site, mark);
    },
  },
  denies: {
    'another port': fails('guard', 'http://{vault}:81/'),
    'another client': fails('near', 'http://{vault}/'),
  },
};

/** The webhooks report the denials between these containers. */
export const PROTECTION: readonly Feature[] = [ENFORCED, NOTIFICATIONS];
