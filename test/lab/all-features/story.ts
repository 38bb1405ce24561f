/** Defines the tests of a file: all features after their first import, and after each of some events. */
import { after, test } from 'node:test';
import { PLUGIN_FOLDER } from '../driver.ts';
import { type EventName, happen } from './events.ts';
import { FEATURES } from './features.ts';
import { Site } from './site.ts';
import { expectPromises } from './verify.ts';

export interface Step {
  event: EventName;
  /** Indexes of the hosts to which it happens at the same time. */
  hosts: (0 | 1)[];
}

const OPTIONS = PLUGIN_FOLDER === '' ? {} : { skip: 'the plugin has no wireguard-go' };

/** Each step continues with the hosts of the one before, so those after a failure are skipped. */
export function testStory(name: string, steps: readonly Step[], suffix = ''): void {
  let site: Site | undefined;
  let isIntact = true;
  after(() => site?.[Symbol.asyncDispose]());
  const define = (title: string, prepare: () => Promise<void>): void =>
    void test(`all features keep their promises after ${title}${suffix}`, OPTIONS, async (context) => {
      if (!isIntact) return context.skip('an earlier step has failed');
      try {
        await prepare();
        await expectPromises(site!);
      } catch (error) {
        isIntact = false;
        for (const host of site?.hosts ?? []) console.error(`--- ${host.machine.name}\n${host.agentLog()}`);
        throw error;
      }
    });
  define('their first import', async () => {
    site = await Site.start(name, FEATURES);
    await site.install();
  });
  for (const [index, { event, hosts }] of steps.entries()) {
    const where = hosts.length === 1 ? `host ${hosts[0]! + 1}` : 'both hosts';
    define(`${event} on ${where} (step ${index + 1})`, () =>
      happen(
        site!,
        event,
        hosts.map((each) => site!.hosts[each]),
      ),
    );
  }
}
