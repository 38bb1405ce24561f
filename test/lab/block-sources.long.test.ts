/** Debian's CrowdSec and fail2ban fill block lists. Both run on a lab host that has no way to the internet. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { appendFileSync, cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { CHECKOUT, type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { exitCode, until } from './run.ts';

const [CROWDSEC, FAIL2BAN] = [peer('crowdsec'), peer('fail2ban')];
const KEY_FILE = '/etc/weir/crowdsec.key';
const FLAGS = ['--crowdsec-url', 'http://127.0.0.1:8080/', '--crowdsec-key-file', KEY_FILE];

const { test } = lab({ name: 'block-sources' }, async (host) => {
  configureCrowdsec(host);
  await cscli(host, 'machines', 'add', 'local', '--auto');
});
let crowdsec: ChildProcess;

/** Only the local API: without an online client, a hub and metrics. */
function configureCrowdsec({ machine }: LabHost): void {
  const folder = join(machine.folder, 'crowdsec');
  mkdirSync(join(folder, 'hub'), { recursive: true });
  const inside = (name: string): string => join(folder, name);
  const config = {
    common: { log_media: 'stdout', log_level: 'error' },
    config_paths: {
      config_dir: folder,
      data_dir: folder,
      hub_dir: inside('hub'),
      index_path: inside('hub/.index.json'),
      simulation_path: join(CROWDSEC, 'etc/crowdsec/simulation.yaml'),
    },
    db_config: { type: 'sqlite', db_path: inside('crowdsec.db'), use_wal: true },
    api: {
      client: { credentials_path: inside('credentials.yaml') },
      server: {
        listen_uri: '127.0.0.1:8080',
        profiles_path: join(CROWDSEC, 'etc/crowdsec/profiles.yaml'),
        console_path: inside('console.yaml'),
      },
    },
    prometheus: { enabled: false },
  };
  writeFileSync(inside('config.yaml'), JSON.stringify(config));
  for (const name of ['hub/.index.json', 'credentials.yaml']) writeFileSync(inside(name), '{}');
}

function crowdsecProgram({ machine }: LabHost, name: string): string[] {
  return [join(CROWDSEC, 'usr/bin', name), '-c', join(machine.folder, 'crowdsec/config.yaml')];
}

function cscli(host: LabHost, ...words: string[]): Promise<string> {
  return host.run([...crowdsecProgram(host, 'cscli'), ...words]);
}

async function startCrowdsec(host: LabHost): Promise<void> {
  crowdsec = host.machine.background([...crowdsecProgram(host, 'crowdsec'), '-no-cs']);
  await until('CrowdSec listens', async () => (await host.run(['ss', '-ltn'])).includes(':8080 '));
}

async function entriesOf(host: LabHost, list: string): Promise<api.BlockEntry[]> {
  const { code, stdout } = await host.attemptWeir('block', 'list', '--list', list, '-o', 'json');
  return code === 0 ? JSON.parse(stdout) : [];
}

async function expectList(host: LabHost, list: string, ...expected: string[]): Promise<void> {
  const has = async (): Promise<boolean> =>
    (await entriesOf(host, list)).map(({ entry }) => entry).join() === expected.join();
  await until(`list ${list} has ${expected.join()}`, has);
}

async function expectStatus(host: LabHost, line: RegExp): Promise<void> {
  await until(`the status has ${line}`, async () => line.test((await host.attemptWeir('status')).stdout));
}

test('the status says why there are no decisions: no key, no CrowdSec, a wrong key', async (host) => {
  await host.agent(FLAGS);
  await expectStatus(host, /crowdsec: +Warning .*no such file.*crowdsec.key/);
  await host.run(['tee', KEY_FILE], { input: 'wrong\n' });
  await expectStatus(host, /crowdsec: +Warning .*ECONNREFUSED/);
  await startCrowdsec(host);
  await expectStatus(host, /crowdsec: +Warning .*refuses the key/);
  await host.run(['tee', KEY_FILE], { input: await cscli(host, 'bouncers', 'add', 'weir', '-o', 'raw') });
  await expectStatus(host, /crowdsec: +Ok +0 bans/);
});

test('bans of addresses and ranges are blocked until they are deleted, other decisions are not', async (host) => {
  await cscli(host, 'decisions', 'add', '--ip', '192.0.2.8', '--type', 'captcha');
  await cscli(host, 'decisions', 'add', '--scope', 'username', '--value', '192.0.2.9');
  await cscli(host, 'decisions', 'add', '--range', '2001:db8::/48');
  await cscli(host, 'decisions', 'add', '--ip', '192.0.2.7');
  await expectList(host, 'crowdsec', '192.0.2.7', '2001:db8::/48');
  assert.match(await host.weir('block', 'check', '192.0.2.7'), /crowdsec +in (3h 5\dm|4h)/);
  assert.match((await host.attemptWeir('block', 'delete', '--all', '--list', 'crowdsec')).stderr, /cscli/);
  await cscli(host, 'decisions', 'delete', '--range', '2001:db8::/48');
  await expectList(host, 'crowdsec', '192.0.2.7');
});

test('an address with several bans stays blocked until the last one is deleted', async (host) => {
  const deleteBan = async (reason: string): Promise<void> => {
    const alerts: { decisions: { id: number; scenario: string }[] }[] = JSON.parse(
      await cscli(host, 'alerts', 'list', '-o', 'json'),
    );
    const ban = alerts.flatMap(({ decisions }) => decisions).find(({ scenario }) => scenario === reason);
    await cscli(host, 'decisions', 'delete', '--id', String(ban?.id));
  };
  for (const hours of ['1h', '9h', '5h'])
    await cscli(host, 'decisions', 'add', '--ip', '192.0.2.20', '-d', hours, '-R', hours);
  await until('the longest ban counts', async () =>
    /in (8h|9h)/.test((await host.attemptWeir('block', 'check', '192.0.2.20')).stdout),
  );
  for (const [index, reason] of ['1h', '9h'].entries()) {
    await deleteBan(reason);
    await cscli(host, 'decisions', 'add', '--ip', `192.0.2.3${index}`); // shows that the agent has seen the deletion
    await expectList(
      host,
      'crowdsec',
      '192.0.2.7',
      '192.0.2.20',
      ...['192.0.2.30', '192.0.2.31'].slice(0, index + 1),
    );
  }
  await deleteBan('5h');
  await expectList(host, 'crowdsec', '192.0.2.7', '192.0.2.30', '192.0.2.31');
});

test('bans outlast a restart of both sides, and follow what has changed meanwhile', async (host) => {
  await host.killAgent();
  await cscli(host, 'decisions', 'delete', '--range', '192.0.2.30/31', '--contained');
  await cscli(host, 'decisions', 'add', '--ip', '192.0.2.40');
  crowdsec.kill();
  await exitCode(crowdsec);
  await host.agent(FLAGS);
  await expectStatus(host, /crowdsec: +Warning .*3 bans still in force/);
  await startCrowdsec(host);
  await expectList(host, 'crowdsec', '192.0.2.7', '192.0.2.40');
});

test('an import that the agent reads while it runs arrives whole', async (host) => {
  const addresses = Array.from({ length: 3000 }, (_, at) => `198.18.${at >> 8}.${at & 255}`);
  const file = join(host.machine.folder, 'import.csv');
  writeFileSync(file, `value\n${addresses.join('\n')}\n`);
  const command = [...crowdsecProgram(host, 'cscli'), 'decisions', 'import', '-i', file];
  // CrowdSec 1.4 gives up an import if a poll of any bouncer has locked its database
  await until(
    'the import succeeds',
    async () => (await host.attempt(command, { timeoutMs: 300_000 })).code === 0,
    600_000,
  );
  const isWhole = async (): Promise<boolean> => /3002 bans/.test((await host.attemptWeir('status')).stdout);
  await until('all bans are in force', isWhole, 120_000);
});

test('the bans go when CrowdSec is no longer configured', async (host) => {
  await host.killAgent();
  await host.agent();
  assert.deepEqual(await host.weirJson('block', 'list'), []);
  assert.doesNotMatch(await host.run(['ls', '/sys/fs/bpf/weir']), /block/);
});

/** Returns the command of the client. The jail `ssh` reads `log`. */
function configureFail2ban(folder: string, log: string): string[] {
  cpSync(join(FAIL2BAN, 'etc/fail2ban'), folder, { recursive: true });
  rmSync(join(folder, 'jail.d'), { recursive: true });
  cpSync(join(CHECKOUT, 'packaging/fail2ban.conf'), join(folder, 'action.d/weir.conf'));
  const write = (name: string, ...lines: string[]): void =>
    writeFileSync(join(folder, name), `${lines.join('\n')}\n`);
  write('action.d/weir.local', '[Init]', `weir = ${process.execPath} ${WEIR}`);
  write(
    'fail2ban.local',
    '[DEFAULT]',
    `logtarget = ${folder}/log`,
    `dbfile = ${folder}/db`,
    'socket = /run/f2b.sock',
    'pidfile = /run/f2b.pid',
  );
  write(
    'jail.local',
    '[DEFAULT]',
    'banaction = weir',
    'usedns = no',
    'ignoreself = false',
    '[sshd]',
    'enabled = true',
    'backend = polling',
    'maxretry = 2',
    `logpath = ${log}`,
  );
  const python = [
    'env',
    `PYTHONPATH=${join(FAIL2BAN, 'usr/lib/python3/dist-packages')}`,
    '/usr/bin/python3',
    '-B',
  ];
  return [...python, join(FAIL2BAN, 'usr/bin/fail2ban-client'), '-c', folder];
}

test('fail2ban bans and unbans with the action, also the client of an open SSH connection', async (host) => {
  const log = join(host.machine.folder, 'auth.log');
  writeFileSync(log, '');
  const client = configureFail2ban(join(host.machine.folder, 'fail2ban'), log);
  await host.run(['sh', '-ec', 'ip address add 203.0.113.5 dev lo; ip address add 203.0.113.6 dev lo']);
  const connect = "net.connect({ port: 22, host: '203.0.113.6', localAddress: '203.0.113.5' })";
  host.machine.background([process.execPath, '-e', `net.createServer().listen(22, () => ${connect})`]);
  await until('the connection is open', async () => (await host.run(['ss', '-tn'])).includes('203.0.113.5'));
  await host.run(['ip', 'address', 'delete', '203.0.113.5/32', 'dev', 'lo']); // no list blocks the host itself
  assert.match((await host.attemptWeir('block', 'add', '203.0.113.5')).stderr, /SSH connection/);
  const start = async (): Promise<void> => {
    host.machine.background([...client, '-f', 'start']);
    await until('the jail runs', async () => (await host.attempt([...client, 'status', 'sshd'])).code === 0);
  };
  await start();
  for (const [pid, source] of ['203.0.113.5', '2001:db8::5'].entries())
    appendFileSync(
      log,
      `${new Date().toISOString()} host sshd[${pid}]: Failed password for root from ${source} port 4000 ssh2\n`.repeat(
        2,
      ),
    );
  await expectList(host, 'fail2ban-sshd', '203.0.113.5', '2001:db8::5');
  const entries = await host.weir('block', 'list', '--list', 'fail2ban-sshd');
  assert.match(entries, /^203\.0\.113\.5 .*\b(\d|10)m/m, 'it expires with the ban, also without fail2ban');
  await host.run([...client, 'unban', '2001:db8::5']);
  await expectList(host, 'fail2ban-sshd', '203.0.113.5');
  await host.run([...client, 'stop']);
  await expectList(host, 'fail2ban-sshd');
  await start();
  await until(
    'the ban is restored',
    async () => (await host.attemptWeir('block', 'check', '203.0.113.5')).code === 0,
  );
});
