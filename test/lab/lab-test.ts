/**
 * Lets all tests of a file share one lab host. The report of a failed test contains the logs of the agent and dockerd.
 */
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { withLong, type WithLong } from '../support/long.ts';
import { type HostOptions, LabHost } from './host.ts';

// for the folders below, which cannot import test/support
export { isLong, withLong, type WithLong } from '../support/long.ts';
export { type api, cidrContains, parseCidr } from '../../base/core/index.ts';
export { eventually } from '../../base/core/wait.test-support.ts';
export { MESH_KEYS, meshRanges } from '../../cluster/index.ts';
export { Random } from '../support/random.ts';

type LabTest = (title: string, body: (host: LabHost, context: TestContext) => Promise<void>) => void;

export interface Lab {
  readonly host: LabHost;
  /** Runs a test. If it fails, prints the logs of the agent and dockerd. */
  readonly test: WithLong<LabTest>;
}

/** Starts and prepares a host before the tests of the file, and stops it afterwards in any case. */
export function lab(
  start: HostOptions | (() => Promise<LabHost>),
  prepare: (host: LabHost) => Promise<void>,
): Lab {
  let host: LabHost | undefined;
  before(async () => {
    host = await (typeof start === 'function' ? start() : LabHost.start(start));
    await prepare(host);
  });
  after(async () => {
    await host?.[Symbol.asyncDispose]();
  });
  return testsOn(() => host);
}

/** `find` returns the host once it runs. */
export function testsOn(find: () => LabHost | undefined, onFailure?: () => void): Lab {
  const current = (): LabHost => {
    const host = find();
    if (host === undefined) throw new Error('the lab host is not running');
    return host;
  };
  return {
    get host() {
      return current();
    },
    test: withLong<LabTest>((title, body) => {
      test(title, async (context) => {
        try {
          await body(current(), context);
        } catch (error) {
          onFailure?.();
          console.error(`--- agent\n${find()?.agentLog()}\n--- dockerd\n${find()?.dockerdLog()}\n---`);
          throw error;
        }
      });
    }),
  };
}
