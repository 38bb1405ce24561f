/** Defines the tests of a file as steps on one site. */
import { after, test } from 'node:test';
import { PLUGIN_FOLDER } from '../driver.ts';
import { type EventName, happen } from './events.ts';
import { FEATURES } from './features.ts';
import { Site } from './site.ts';
import { expectPromises } from './verify.ts';

type Step = (site: Site) => Promise<void>;

const OPTIONS = PLUGIN_FOLDER === '' ? {} : { skip: 'the plugin has no wireguard-go' };

/**
 * Returns a function that defines a step. The first one installs all features. Each continues with the hosts of the one
 * before, so those after a failure are skipped.
 */
export function story(name: string): (title: string, step: Step) => void {
  let site: Site | undefined;
  let isIntact = true;
  after(() => site?.[Symbol.asyncDispose]());
  return (title, step) =>
    void test(title, OPTIONS, async (context) => {
      if (!isIntact) return context.skip('an earlier step has failed');
      try {
        if (site === undefined) {
          site = await Site.start(name, FEATURES);
          await site.install();
        }
        await step(site);
      } catch (error) {
        isIntact = false;
        for (const host of site?.hosts ?? []) console.error(`--- ${host.machine.name}\n${host.agentLog()}`);
        throw error;
      }
    });
}

/** Returns a step in which an event happens to the hosts with these indexes at the same time, and all promises are kept. */
export function survives(event: EventName, hosts: readonly (0 | 1)[] = [0, 1]): Step {
  return async (site) => {
    await happen(
      site,
      event,
      hosts.map((each) => site.hosts[each]),
    );
    await expectPromises(site);
  };
}
