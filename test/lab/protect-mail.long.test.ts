/** Debian's Postfix under `weir protect`, with BIND as its DNS server. */
import assert from 'node:assert/strict';
import { createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { after } from 'node:test';
import { openServer } from '../../base/kernel/index.ts';
import { peer } from '../support/peers.ts';
import { callApi } from './api.ts';
import { allAdmitted } from './bridge-lab.ts';
import { isDropped } from './denials.ts';
import { LabHost } from './host.ts';
import { eventually, lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { startDnsServers } from './named-servers.ts';
import { HOST, openEntries, ROUTER } from './protect-lab.ts';
import { run, until } from './run.ts';
import { inside } from './sockets.ts';

const SERVERS = { bind: ROUTER, unbound: '192.168.83.3', dnsmasq: '192.168.83.4' };
const RECORDS = [
  `ns A ${ROUTER}`,
  'alice MX 10 mx.alice',
  'mx.alice A 11.0.0.1',
  'bob MX 10 mx.hoster',
  'mx.hoster A 11.0.0.2',
  'carol MX 10 in.provider',
  'in.provider A 11.0.0.25',
];
const POSTFIX = `
  postconf -F '*/*/chroot=n'
  postconf myhostname=shop.example mydestination= inet_protocols=ipv4 maillog_file=/dev/stdout smtp_connect_timeout=2s
  postfix set-permissions
  exec postfix start-fg`;
const MAIL = 'shop-mail-1';

let lan: Lan;
const resources = new DisposableStack();
const delivered: string[] = [];

/** Accepts every mail, and notes its recipient. */
function receive(socket: Socket): void {
  let [recipient, isInBody] = ['', false];
  socket.write('220 ready\r\n');
  createInterface(socket)
    .on('error', () => {})
    .on('line', (line) => {
      if (isInBody && line !== '.') return;
      if (isInBody) delivered.push(recipient);
      recipient = /^RCPT TO:<(.*?)>/.exec(line)?.[1] ?? recipient;
      isInBody = line === 'DATA';
      socket.write(isInBody ? '354 go on\r\n' : '250 ok\r\n');
    });
}

const { test } = lab(
  async () => {
    lan = await Lan.start('mail-lan');
    const network = { segment: lan, address: `${HOST}/24`, gateway: ROUTER };
    return LabHost.start({ name: 'mail', lan: network, resolvConf: `nameserver ${ROUTER}\n` });
  },
  async (host) => {
    const outside = await lan.neighbour('sites', ...Object.values(SERVERS).map((address) => `${address}/24`));
    await outside.run(['ip', 'route', 'add', 'local', '11.0.0.0/24', 'dev', 'lo']);
    await startDnsServers(outside, SERVERS, { example: RECORDS });
    const server = createServer(receive).listen({
      fd: inside(outside, () => openServer('0.0.0.0', 25, 'TCP')),
    });
    resources.defer(() => server.close());
    const pipe =
      'tar -C "$1" -c . | docker -H "unix://$2" import --change "ENV PATH=/usr/sbin:/usr/bin" - postfix';
    await run(['bash', '-o', 'pipefail', '-c', pipe, 'import', peer('postfix'), host.dockerSocket]);
    await host.agent();
    await host.docker('network', 'create', 'shop');
    const labels = ['project=shop', 'service=mail'].flatMap((label) => [
      '--label',
      `com.docker.compose.${label}`,
    ]);
    await host.docker(
      'run',
      '-d',
      '--name',
      MAIL,
      '--network',
      'shop',
      ...labels,
      'postfix',
      'sh',
      '-c',
      POSTFIX,
    );
    await host.weir('protect', 'shop', '--yes');
    await allAdmitted(host);
    await eventually(() => host.runIn(MAIL, 'postqueue', '-f'));
  },
);
after(async () => {
  resources.dispose();
  await lan[Symbol.asyncDispose]();
});

function send(host: LabHost, recipient: string): Promise<string> {
  return host.runIn(
    MAIL,
    'sh',
    '-c',
    'echo "Subject: order" | sendmail -f shop@shop.example "$0"',
    recipient,
  );
}

test('a mail to a denied domain waits, and is delivered after the allow', async (host, context) => {
  await send(host, 'a@alice.example');
  await until('the first mail has arrived', async () => delivered.includes('a@alice.example'));
  await eventually(async () =>
    assert.match([...(await openEntries(host)).keys()].join(), /mx\.alice\.example 25/),
  );
  await host.weir('protect', 'shop', '--enforce', '--exact', '--yes');

  await send(host, 'b@bob.example');
  const log = (): Promise<string> => host.docker('logs', MAIL);
  await eventually(async () => assert.match(await log(), /to=<b@bob\.example>.* status=/));
  assert.match(await log(), /to=<b@bob\.example>.* status=deferred .*try again/);

  // The domain, its mail server and that server's port are denied one after the other.
  const allowNext = async (): Promise<boolean> => {
    const denied = [...(await openEntries(host))].filter(([text]) => text.startsWith('denied'));
    for (const [text] of denied) context.diagnostic(`allowed: ${text}`);
    const ids = denied.map(([, { id }]) => id);
    if (ids.length > 0) await callApi(host, '/v1/review', { action: 'allow', ids }, 'POST');
    await host.runIn(MAIL, 'postqueue', '-f');
    return delivered.includes('b@bob.example');
  };
  await until('the second mail has arrived', allowNext, 120_000);
  assert.doesNotMatch(await log(), /status=bounced/);
});

test('a mail server learns that it may send to any domain, but on no other port', async (host) => {
  await host.weir('protect', 'shop', '--off', '--yes');
  assert.match(
    await host.weir('protect', 'shop', '--enforce', '--yes'),
    /egress +\*:25\/tcp \(wider: .*\)\nshop: enforce/,
  );
  await send(host, 'c@carol.example');
  await until('the mail has arrived', async () => delivered.includes('c@carol.example'));
  assert.doesNotMatch(await host.docker('logs', MAIL), /to=<c@carol\.example>.* status=deferred/);
  assert.ok(await isDropped(host, MAIL, '11.0.0.25', 443));
});
