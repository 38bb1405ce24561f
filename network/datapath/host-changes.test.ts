import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { Change } from '../../base/kernel/index.ts';
import { HostChanges } from './host-changes.ts';

type Notice = [Change, string[] | undefined];

/** Returns what runs after these notifications. */
function stepsAfter({ mock }: TestContext, notices: Notice[], repair = (): void => {}): string[] {
  mock.timers.enable({ apis: ['setTimeout'] });
  const steps: string[] = [];
  let notify: ((...notice: Notice) => void) | undefined;
  const changes = new HostChanges({
    netlink: { watch: (onChange) => ((notify = onChange), { [Symbol.dispose]() {} }) },
    checkAll: () => steps.push('all'),
    repairEndpoints: (links) => (steps.push([...links].join()), repair()),
    onLink: () => {},
  });
  for (const notice of notices) notify?.(...notice);
  mock.timers.tick(1000);
  changes.close();
  return steps;
}

const OWN: Notice = ['link', ['weir7', 'weir7c']];

test('changes of the links of endpoints repair only these', (context) => {
  assert.deepEqual(stepsAfter(context, [OWN, ['route', ['weir7']], ['setting', ['weir7']]]), [
    'weir7,weir7c',
  ]);
});

const GENERAL: Record<string, Notice> = {
  'a change of another link': ['link', ['weir7', 'eth0']],
  "a change of the host's device": ['link', ['weir0']],
  'a change of an unknown link': ['route', undefined],
  'an address on the link of an endpoint': ['address', ['weir7']],
};
for (const [name, notice] of Object.entries(GENERAL))
  test(`${name} checks everything, also between changes of endpoints`, (context) => {
    assert.deepEqual(stepsAfter(context, [OWN, notice, OWN]), ['all']);
  });

test('a failed repair of endpoints checks everything', (context) => {
  assert.deepEqual(
    stepsAfter(context, [OWN], () => assert.fail('refused')),
    ['weir7,weir7c', 'all'],
  );
});

test("a new port of one of Docker's bridges does not check everything", (context) => {
  assert.deepEqual(stepsAfter(context, [['link', ['veth01234ab']]]), ['veth01234ab']);
});
