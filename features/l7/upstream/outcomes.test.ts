import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stoppedClock } from '../../../base/process/process.test-support.ts';
import type { Failure } from './control.ts';
import { Outcomes } from './outcomes.ts';

function failure(name: string, cause: Failure['cause'] = 'site'): Failure {
  const end = { address: '198.18.0.1', port: 443 };
  return { time: 0, client: end, server: end, name, reason: '', cause };
}

const lasting = (outcomes: Outcomes): string[] => outcomes.take().lasting.map(({ name }) => name);

test('a report has the first thousand failures since the last one, and the latest twenty sites', () => {
  const outcomes = new Outcomes();
  const failures = Array.from({ length: 1002 }, (_, at) => failure(`n${at}`));
  for (const each of failures) outcomes.fail(each);
  const recent = failures.slice(-20).toReversed();
  assert.deepEqual(outcomes.take(), { failures: failures.slice(0, 1000), lost: 2, lasting: recent });
  assert.deepEqual(outcomes.take(), { failures: [], lost: 0, lasting: recent });
});

test('a failure lasts for five minutes, until its site works, or until the proxy is another one', (context) => {
  const [outcomes, advance] = [new Outcomes(), stoppedClock(context)];
  outcomes.fail(failure('old'));
  advance(1);
  for (const name of ['a', 'b', 'c', 'a']) outcomes.fail(failure(name));
  outcomes.fail(failure('d', 'credentials'));
  advance(299_999);
  assert.deepEqual(lasting(outcomes), ['d', 'a', 'c', 'b']);
  outcomes.succeed('b', 443);
  outcomes.succeed('c', 80);
  assert.deepEqual(lasting(outcomes), ['a', 'c']);
  outcomes.forget();
  assert.deepEqual(lasting(outcomes), []);
});
