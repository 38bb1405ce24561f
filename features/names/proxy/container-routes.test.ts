/** Which server answers a container's UDP query, and what happens while servers are slow or labels unknown. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { EventEmitter, once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { until } from '../../../base/core/wait.test-support.ts';
import { ContainerDns, type ContainerDnsOptions } from './container.ts';
import {
  ALLOWED,
  deferredRules,
  DENIED,
  describeResponse,
  HOST,
  queryFor,
  responseTo,
  TYPE,
} from './dns.test-support.ts';
import type { NameRules } from './name-rules.ts';

function open(context: TestContext, options: Partial<ContainerDnsOptions>, ...all: NameRules[]) {
  const [replies, reported]: [string[], string[]] = [[], []];
  const dns = new ContainerDns({
    resolve: (name) => (name.endsWith('web') ? ['10.0.0.9'] : undefined),
    routesOf: () => all.map((rules) => ({ server: HOST, rules })),
    onResponse: (response) => reported.push(describeResponse(response)),
    connect: () => assert.fail('no query needs TCP'),
    ...{ port: 0, ...options },
  });
  context.after(() => dns.close());
  const ask = (name: string, type = TYPE.A): void =>
    dns.handleDatagram(queryFor(name, { type }), 4000, (response) =>
      replies.push(describeResponse(response)),
    );
  return { dns, ask, replies, reported };
}

/** Returns a query that is sent to the first of two servers. Each has a list of functions that give its answers. */
function askTwo(context: TestContext) {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const [first, second] = [deferredRules(), deferredRules()];
  const opened = open(context, {}, first.rules, second.rules);
  opened.ask('a.example');
  const pass = async (ms: number): Promise<void> => {
    await setImmediate();
    context.mock.timers.tick(ms);
  };
  return { ...opened, first: first.asked, second: second.asked, pass };
}

test('a name with replicas has all their addresses, as many as fit into a datagram', (context) => {
  const many = Array.from({ length: 100 }, (_, at) => `10.0.1.${at}`);
  const replicas: Record<string, string[] | null> = { web: ['10.0.0.1', '10.0.0.2'], gone: null, many };
  const { ask, replies, reported } = open(context, { replicasOf: (name) => replicas[name] }, DENIED);
  for (const name of Object.keys(replicas)) ask(name);
  assert.deepEqual(replies.slice(0, 2), ['web 10.0.0.1,10.0.0.2', 'gone NXDOMAIN']);
  assert.equal(replies[2]?.split(',').length, 30);
  assert.deepEqual(reported, replies);
});

test('a denial refuses a name that Docker or weir would answer, and no other name', (context) => {
  const local = { ...DENIED, refusesLocal: (name: string) => name.startsWith('denied.') };
  const { ask, replies } = open(context, {
    localRules: () => local,
    docker: HOST,
    isOfDocker: (name) => name === 'denied.alias',
    replicasOf: (name) => (name === 'denied.remote' ? ['10.0.0.1'] : undefined),
  });
  for (const name of ['denied.alias', 'denied.remote', 'denied.web', 'web']) ask(name);
  assert.deepEqual(replies, [
    'denied.alias NXDOMAIN',
    'denied.remote NXDOMAIN',
    'denied.web NXDOMAIN',
    'web 10.0.0.9',
  ]);
});

test('a reverse lookup of a container on another host is answered, whatever the rules allow', (context) => {
  const { dns } = open(context, { remoteNameAt: () => 'db.shop' }, DENIED);
  const query = Buffer.from('\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x04arpa\0\0\x0c\0\x01', 'latin1');
  const endings: string[] = [];
  dns.handleDatagram(query, 4000, (response) => endings.push(response.subarray(-9).toString('latin1')));
  assert.deepEqual(endings, ['\x02db\x04shop\0']);
});

test('without Docker, the rules decide about all names, and without rules no other name exists', (context) => {
  const denied: string[] = [];
  const options = { isOfDocker: () => true, hasUnknownNames: () => true };
  const restricted = open(context, options, { ...DENIED, onDenied: (name) => denied.push(name) });
  const plain = open(context, options);
  for (const { ask } of [restricted, plain]) ask('db');
  assert.deepEqual([restricted.replies, denied, plain.replies], [['db NXDOMAIN'], ['db'], ['db NXDOMAIN']]);
});

test("if Docker forwards through the container's device, it gets every query, and none is reported twice", async (context) => {
  const docker = createSocket('udp4', (query, { port }) => docker.send(responseTo(query), port, HOST));
  context.after(() => void docker.close());
  await once(docker.bind(0, HOST), 'listening');
  const socket = createSocket('udp4');
  const options = {
    docker: HOST,
    port: docker.address().port,
    openDatagrams: () => socket,
    isForwardedInside: () => true,
  };
  const { dns, ask, replies, reported } = open(context, options, DENIED);
  ask('web');
  await until('the answer', () => replies.length > 0);
  assert.deepEqual(
    [replies, reported, socket.remoteAddress().port],
    [['web 198.51.100.1'], [], options.port],
  );
  dns.close();
  assert.throws(() => socket.address(), { code: 'ERR_SOCKET_DGRAM_NOT_RUNNING' });
});

test('the last 64 queries wait for the labels of a container', (context) => {
  let isWaiting = true;
  const { dns, ask, replies } = open(context, { isWaiting: () => isWaiting });
  const names = Array.from({ length: 65 }, (_, at) => `n${at}.web`);
  for (const name of names) ask(name);
  dns.resume();
  assert.deepEqual(replies, []);
  isWaiting = false;
  dns.resume();
  assert.deepEqual(
    replies,
    names.slice(1).map((name) => `${name} 10.0.0.9`),
  );
});

test('the second server is not asked if the first one answers in time, or after the end', async (context) => {
  const { dns, ask, first, second, pass, replies } = askTwo(context);
  await pass(1_999);
  first[0]!(['10.0.0.1']);
  await pass(10_000);
  ask('b.example');
  dns.close();
  await pass(10_000);
  assert.deepEqual([replies, second.length], [['a.example 10.0.0.1'], 0]);
});

test('if both servers answer, the client gets both, and the first one is reported', async (context) => {
  const { first, second, pass, replies, reported } = askTwo(context);
  await pass(2_000);
  second[0]!(['10.0.0.2']);
  first[0]!(['10.0.0.1']);
  await pass(0);
  assert.deepEqual(
    [replies, reported],
    [['a.example 10.0.0.2', 'a.example 10.0.0.1'], ['a.example 10.0.0.2']],
  );
});

test('after a late failure of the first server, the second one is asked only once, and its failure is the answer', async (context) => {
  const { first, second, pass, replies } = askTwo(context);
  await pass(2_000);
  first[0]!();
  await pass(10_000);
  second[0]!();
  await pass(10_000);
  assert.deepEqual([replies, second.length], [['a.example SERVFAIL'], 1]);
});

test('a datagram without a header is ignored', (context) => {
  const { dns, reported } = open(context, {}, DENIED);
  dns.handleDatagram(Buffer.alloc(11), 4000, () => reported.push('a reply'));
  assert.deepEqual(reported, []);
});

test('a blocked name is refused, unless it is that of a container or a service', (context) => {
  const local: boolean[] = [];
  const refuseBlocked: ContainerDnsOptions['refuseBlocked'] = (query, _client, isLocal) => {
    local.push(isLocal());
    return isLocal() ? undefined : responseTo(query, [], 5);
  };
  const { ask, replies } = open(context, { refuseBlocked, isOfDocker: (name) => name === 'db' });
  for (const name of ['ads.test', 'web', 'db']) ask(name);
  assert.deepEqual(local, [false, true, true]);
  assert.deepEqual(replies.slice(0, 2), ['ads.test REFUSED', 'web 10.0.0.9']);
});

test('a name without a dot that a rule allows goes to the upstream server, although Docker may know it', async (context) => {
  const { rules, asked } = deferredRules();
  const socket = Object.assign(new EventEmitter(), { connect: () => {}, send: () => {}, close: () => {} });
  const options = { docker: HOST, hasUnknownNames: () => true, openDatagrams: () => socket };
  open(context, options, rules).ask('intranet');
  await setImmediate();
  assert.equal(asked.length, 1);
});

test('a TXT query for a sibling reaches no server, unless the rules allow its name or there are none', (context) => {
  const outcome = (type: number, ...rules: NameRules[]): string[] => {
    const events: string[] = [];
    const socket = Object.assign(new EventEmitter(), { connect: () => {}, send: () => {}, close: () => {} });
    const openDatagrams = (server: string) => (events.push(`to ${server}`), socket);
    const { ask, replies } = open(
      context,
      { docker: '127.0.0.2', isOfDocker: () => true, openDatagrams },
      ...rules,
    );
    ask('db.example', type);
    return [...events, ...replies];
  };
  assert.deepEqual(outcome(TYPE.TXT, DENIED), ['db.example ']);
  for (const events of [
    outcome(TYPE.A, DENIED),
    outcome(TYPE.AAAA, DENIED),
    outcome(TYPE.TXT, ALLOWED),
    outcome(TYPE.TXT),
  ])
    assert.deepEqual(events, ['to 127.0.0.2']);
});

test('a query waits for its preparation and is then routed by the new state, while others do not wait', async (context) => {
  const replicas = new Map<string, string[]>();
  const prepare = (name: string, protocol: number) =>
    name === 'far' && protocol === 17
      ? setImmediate().then(() => replicas.set(name, ['10.0.1.1']))
      : undefined;
  const { ask, replies } = open(context, { prepare, replicasOf: (name) => replicas.get(name) }, DENIED);
  for (const name of ['far', 'web']) ask(name);
  assert.deepEqual(replies, ['web 10.0.0.9']);
  await until('the second answer', () => replies.length > 1);
  assert.deepEqual(replies, ['web 10.0.0.9', 'far 10.0.1.1']);
});

test('Docker gets an allowed name without a dot that the server does not know, and its answer allows nothing', async (context) => {
  const asked: string[] = [];
  const portsToDocker = new Set<number>();
  const server = createSocket('udp4', (query, { port }) => {
    const isDocker = portsToDocker.has(port);
    asked.push(isDocker ? 'Docker' : 'server');
    server.send(isDocker ? responseTo(query) : responseTo(query, [], 3), port, HOST);
  });
  context.after(() => void server.close());
  await once(server.bind(0, HOST), 'listening');
  // Docker has the same address in another spelling, so that one socket answers for both.
  const docker = 'localhost';
  const rules = {
    ...ALLOWED,
    onAnswer: () => assert.fail('no address is allowed'),
    withholds: (name: string) => name === 'denied',
  };
  const openDatagrams = (address: string) => {
    if (address !== docker) return undefined;
    const socket = createSocket('udp4');
    return socket.on('listening', () => portsToDocker.add(socket.address().port));
  };
  const { ask, replies } = open(context, { docker, openDatagrams, port: server.address().port }, rules);
  ask('late');
  await until('the first answer', () => replies.length === 1);
  ask('late.example');
  await until('the second answer', () => replies.length === 2);
  assert.deepEqual(
    [replies, asked],
    [
      ['late 198.51.100.1', 'late.example NXDOMAIN'],
      ['server', 'Docker', 'server'],
    ],
  );
  ask('denied');
  await until('the third answer', () => replies.length === 3);
  assert.equal(replies[2], 'denied NXDOMAIN');
});
