/** A reporter for Node's test runner that prints the title of the first test that fails, and ends the process. */
import { writeSync } from 'node:fs';
import type { TestEvent } from 'node:test/reporters';

export const FAILURE_MARK = 'first failure: ';

// Node.js takes the default export of a reporter.
// oxlint-disable-next-line import/no-default-export
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const event of events) {
    if (event.type !== 'test:fail') continue;
    writeSync(1, `\n${FAILURE_MARK}${event.data.name}\n`);
    process.exit(1);
  }
  yield '';
}
