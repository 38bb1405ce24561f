import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type FakeAgent, withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addBridges } from './cli.ts';
import { requireOnHost, requireRecords } from './requirements.ts';

const { fakeAgent } = withCommands(addBridges);
const WEB = { name: 'web', project: '', service: '', rules: ['label weir.egress=mq.test'], mayReset: true };

function agentWith(preview: object): Promise<FakeAgent> {
  return fakeAgent({
    'GET /v1/bridges/preview': [{ node: 'a', containers: [WEB], domainLists: ['ads'], ...preview }],
    'PUT /v1/bridges': { on: true, containers: 1, cutOff: [] },
  });
}

test('on and off list the rules, and change nothing without a yes', async () => {
  for (const [state, choice] of Object.entries({ on: 'off', off: 'on' })) {
    await using agent = await agentWith({ state });
    const { code, err } = await agent.weir(`bridges ${choice}`);
    assert.match(err, /web +label weir.egress=mq.test\n.*blocked domains of ads/);
    assert.equal(/are reset.*: web/.test(err), choice === 'on');
    assert.deepEqual([code, agent.requests.length], [2, 1]);
    assert.equal(JSON.parse((await agent.weir(`bridges ${choice} --yes -o json`)).out).containers, 1);
  }
});

test('an obstacle refuses on with one line, but never off', async () => {
  await using off = await agentWith({ state: 'off', obstacle: 'no dockerd' });
  assert.equal((await off.weir('bridges on --yes')).err, 'weir: no dockerd\n');
  await using on = await agentWith({ state: 'on', obstacle: 'no dockerd' });
  assert.equal((await on.weir('bridges off --yes')).code, 0);
});

test("the rules need an agent on the host, and Docker's files if ports exist", () => {
  const refused = { code: 'BRIDGES_UNSUPPORTED' };
  const unreadable = { verify: () => assert.fail('unreadable') };
  assert.throws(() => requireOnHost(true), refused);
  assert.throws(() => requireRecords(false, 1, { verify: () => {} }), refused);
  assert.throws(() => requireRecords(true, 0, unreadable), refused);
  requireRecords(false, 0, unreadable);
});
