// past the index: the stand-in for the datapath has its real list of problems
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, silentLog } from '../../base/core/index.ts';
import { fakeMaps } from '../datapath/fake-maps.test-support.ts';
import { HostProblems } from '../datapath/uplink/host-problems.ts';
import { nameMapSubsystem, redirectSubsystem } from './datapath-parts.ts';

test('the datapath reports why the map of names could not be written', async () => {
  const problems = new HostProblems(silentLog);
  const { nameMap } = await nameMapSubsystem.open({ datapath: { object: fakeMaps(), problems } } as never);
  assert.deepEqual(problems.list(), []);
  Object.defineProperty(nameMap, 'problem', { value: 'the map is full' });
  assert.deepEqual(problems.list(), ['cannot update the names of services and containers: the map is full']);
});

test('the proxies end the connections of a removed container, of this host or of another one', async (t) => {
  const [local, remote] = [new Listeners<[string[]]>(), new Listeners<[string[]]>()];
  const datapath = { onRemoving: local, overlay: { onRemoving: remote } };
  const { redirect } = await redirectSubsystem.open({ datapath } as never);
  const { mock } = t.mock.method(redirect, 'endConnectionsOf', () => {});
  local.emit(['10.210.0.2', 'fd00::2']);
  remote.emit(['10.210.1.2']);
  assert.deepEqual(
    mock.calls.flatMap((call) => call.arguments),
    ['10.210.0.2', 'fd00::2', '10.210.1.2'],
  );
});
