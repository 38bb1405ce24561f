import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { SharedContainer } from '../multi-host/index.ts';
import { Catalog } from './catalog.ts';
import { HOST_RECORD } from './peer.test-support.ts';
import type { Change } from './records.ts';

const ADDRESS = '10.1.0.2';

const containerOf = (name: string): SharedContainer =>
  sketchOf<SharedContainer>({ name, network: 'app', identity: 256, labels: [], mesh: ['app'] });
const describe = ([key, record]: Change): string =>
  record === undefined ? `-${key}` : `${key} ${(record as { node?: string }).node ?? ''}`.trim();

/** Returns the catalog of the host `here`. `sent` returns the messages to other clusters since its last call. */
function open() {
  const [local, others] = [new Map<string, SharedContainer>(), new Map<string, SharedContainer>()];
  const events = { onOthers: new Listeners<[string | undefined]>(), onPublishing: new Listeners() };
  const catalog = new Catalog({
    node: 'here',
    containers: { ...events, others, ownRecords: () => new Map(local) },
  });
  const messages: string[] = [];
  catalog.onChange.add((changes) => void messages.push(changes.map(describe).join()));
  const setOther = (node: string, name?: string): void => {
    if (name === undefined) others.delete(`${node}/${ADDRESS}`);
    else others.set(`${node}/${ADDRESS}`, containerOf(name));
    events.onOthers.emit(`${node}/${ADDRESS}`);
  };
  const setHosts = (...names: string[]): void =>
    catalog.setHosts(new Map(names.map((name) => [name, HOST_RECORD])));
  return { catalog, local, others, events, setOther, setHosts, sent: () => messages.splice(0) };
}

test('other clusters are told of each host that comes or goes, and of nothing else', () => {
  const { setHosts, sent } = open();
  setHosts('here', 'two');
  setHosts('here', 'two');
  setHosts('here', 'three');
  assert.deepEqual(sent(), ['host/here,host/two', '-host/two,host/three']);
});

test('the containers of this host are sent when they are published, and keep their address against other hosts', () => {
  const { local, events, setOther, sent } = open();
  local.set(ADDRESS, containerOf('web'));
  events.onPublishing.emit();
  setOther('two', 'former');
  local.clear();
  events.onPublishing.emit();
  assert.deepEqual(sent(), [`container/${ADDRESS} here`, `-container/${ADDRESS}`]);
});

test('an address that has moved to another host stays when its former host releases it', () => {
  const { setOther, sent } = open();
  setOther('two', 'old');
  setOther('three', 'new');
  setOther('two');
  assert.deepEqual(sent(), [`container/${ADDRESS} two`, `container/${ADDRESS} three`]);
});

test('a released address goes to another host that has it too, but not to an outdated record of this one', () => {
  const { others, setHosts, setOther, sent } = open();
  setHosts('here', 'empty', 'two', 'three');
  others.set(`here/${ADDRESS}`, containerOf('outdated'));
  setOther('three', 'one');
  setOther('two', 'other');
  sent();
  setOther('two');
  assert.deepEqual(sent(), [`container/${ADDRESS} three`]);
});

test('a refresh finds the containers of other hosts that have come and gone', () => {
  const { catalog, others, sent } = open();
  others.set(`two/${ADDRESS}`, containerOf('web'));
  catalog.refresh();
  others.clear();
  catalog.refresh();
  assert.deepEqual(sent(), [`container/${ADDRESS} two`, `-container/${ADDRESS}`]);
});

test('a record has the aliases, the boot and the services of its container, but no published ports', () => {
  const { catalog, local } = open();
  const backend = { ports: 'web:80', defined: 'shop:81', state: 'healthy' } as const;
  const shared = { aliases: ['api'], boot: 7, backend };
  const labels = ['reserved:host', 'container:app=web'];
  local.set(ADDRESS, {
    ...containerOf('web'),
    ...shared,
    labels,
    backend: { ...backend, containerId: 'c1', publish: '80:80' },
  });
  local.set('10.1.0.3', containerOf('db'));
  catalog.refresh();
  const plain = { node: 'here', network: 'app', identity: 256, labels: ['weir:network=app'] };
  assert.deepEqual(
    catalog.snapshot().map(([, record]) => record),
    [
      { ...plain, ...shared, name: 'web', labels: ['container:app=web', ...plain.labels] },
      { ...plain, name: 'db' },
    ],
  );
});
