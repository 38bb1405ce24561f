/**
 * Tests what the units take from their processes. systemd starts each unit with restrictions.c in place of weir's
 * commands, and the test compares its report with that of a unit without restrictions. unit-features.long.test.ts runs
 * the agent itself. WEIR_TEST_ROOT is the root folder of a system with another systemd.
 */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { BootedMachine, NEEDS_SYSTEMD } from './booted-machine.ts';
import { CHECKOUT } from './host.ts';
import { run, until } from './run.ts';

type Report = Map<string, string>;

/** The names of the capabilities, in the order of their numbers. */
const CAPABILITIES =
  words(`chown dac_override dac_read_search fowner fsetid kill setgid setuid setpcap linux_immutable
  net_bind_service net_broadcast net_admin net_raw ipc_lock ipc_owner sys_module sys_rawio sys_chroot sys_ptrace sys_pacct
  sys_admin sys_boot sys_nice sys_resource sys_time sys_tty_config mknod lease audit_write audit_control setfcap
  mac_override mac_admin syslog wake_alarm block_suspend audit_read perfmon bpf checkpoint_restore`);
const DENIED_CALLS =
  words(`@clock @cpu-emulation @module @obsolete @raw-io @reboot @swap io_uring_setup perf_event_open
  userfaultfd realtime personality`);
const DENIED_FAMILIES = words('AF_ALG AF_KEY AF_XDP');
const AGENT_LOSES =
  words(`sys_module sys_rawio sys_boot sys_time sys_pacct sys_tty_config syslog audit_control audit_read
  mac_override linux_immutable lease wake_alarm block_suspend`);
const FIREWALL_KEEPS = words('net_admin bpf perfmon sys_admin sys_resource dac_override');
const PROBE = `[Service]
Type=oneshot
RemainAfterExit=no
Restart=no
ExecStartPre=
ExecStartPost=
ExecStart=
ExecStart=/restrictions
StandardOutput=file:/report`;

let machine: BootedMachine;
let unrestricted: Report;
let probes = 0;

function words(text: string): string[] {
  return text.split(/\s+/);
}

function inMachine(path: string): string {
  return `/proc/${machine.init}/root${path}`;
}

function unitText(name: string): string {
  return readFileSync(join(CHECKOUT, 'plugin-config', name), 'utf8');
}

/** Starts the probe as a new unit with these settings, and returns its report. */
async function probe(...settings: string[]): Promise<Report> {
  const unit = `probe-${probes++}.service`;
  writeFileSync(inMachine(`/run/systemd/system/${unit}`), [...settings, PROBE].join('\n'));
  const lines = await machine.run(['sh', '-ec', `systemctl start ${unit}; cat /report; rm /report`]);
  const named = lines.replaceAll(/capability-(\d+)/g, (text, number) => CAPABILITIES[Number(number)] ?? text);
  return new Map(named.split('\n').map((line) => words(line) as [string, string]));
}

/** Asserts that a report differs from the unrestricted one in exactly these capabilities, calls and address families. */
function assertLoses(report: Report, capabilities: string[], calls: string[], families: string[]): void {
  const expected = new Map(unrestricted);
  const lose = (names: string[], result: string): void => {
    for (const name of names) if (expected.has(name)) expected.set(name, result); // arm64 lacks some calls
  };
  lose(capabilities, '0');
  lose(calls, 'EPERM');
  lose(families, 'EAFNOSUPPORT');
  assert.deepEqual(report, expected);
}

before(async () => {
  if ('skip' in NEEDS_SYSTEMD) return;
  machine = await BootedMachine.start('units', process.env['WEIR_TEST_ROOT'] ?? '/', { hasDocker: false });
  await run(['gcc', '-static', '-o', inMachine('/restrictions'), join(CHECKOUT, 'test/lab/restrictions.c')]);
  unrestricted = await probe();
  // Otherwise a report could not show that the unit has taken them.
  for (const name of ['@clock', '@reboot', '@swap', 'personality', 'sys_module', 'sys_time'])
    assert.match(unrestricted.get(name) ?? '', /^(ok|1|EFAULT|EINVAL|ENOSYS)$/, name);
});
after(async () => {
  await machine?.[Symbol.asyncDispose]();
});

test(
  "weir.service takes only the documented rights, and leaves the host's mounts and setuid programs",
  NEEDS_SYSTEMD,
  async () => assertLoses(await probe(unitText('weir.service')), AGENT_LOSES, DENIED_CALLS, DENIED_FAMILIES),
);

test('weir-firewall.service keeps only the rights to load tables and programs', NEEDS_SYSTEMD, async () => {
  const report = await probe(unitText('weir-firewall.service'));
  const lost = CAPABILITIES.filter((name) => !FIREWALL_KEEPS.includes(name));
  const calls = [...DENIED_CALLS, 'ptrace', 'namespaces', 'setuid-file'];
  assertLoses(report, lost, calls, [...DENIED_FAMILIES, 'AF_PACKET', 'AF_VSOCK']);
});

test('the units deny their system calls also to a process with all capabilities', NEEDS_SYSTEMD, async () => {
  for (const unit of ['weir.service', 'weir-firewall.service']) {
    const report = await probe(unitText(unit), '[Service]', 'CapabilityBoundingSet=~');
    assert.equal(report.get('sys_boot'), '1', unit);
    for (const name of DENIED_CALLS) assert.equal(report.get(name) ?? 'EPERM', 'EPERM', `${name} in ${unit}`);
  }
});

test(
  "the agent's watchdog spares an event loop that works long, and not one that is blocked",
  NEEDS_SYSTEMD,
  async (context) => {
    const agent = join(CHECKOUT, 'dist/agent');
    if (![agent, process.execPath].every((path) => existsSync(inMachine(path))))
      return context.skip(
        'the booted machine sees only the root file system, and this clone is on another one',
      );
    const script = `import { writeFileSync } from 'node:fs';
    import { silentLog, Supervisor } from '${agent}/../base/core/index.js';
    import { startWatchdog } from '${agent}/watchdog.js';
    startWatchdog(new Supervisor(silentLog), silentLog).tighten();
    setTimeout(() => {
      for (const end = Date.now() + 9000; Date.now() < end; );
      writeFileSync('/worked', '');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }, 500);`;
    writeFileSync(inMachine('/stall.mjs'), script);
    const own = `[Service]\nRestart=no\nExecStartPre=\nExecStartPost=\nExecStart=\nExecStart=${process.execPath} /stall.mjs`;
    writeFileSync(inMachine('/run/systemd/system/stall.service'), `${unitText('weir.service')}\n${own}`);
    await machine.run(['systemctl', 'start', 'stall']);
    const result = (): Promise<string> => machine.run(['systemctl', 'show', '-P', 'Result', 'stall']);
    await until('the process has ended', async () => (await result()) !== 'success', 60_000);
    assert.deepEqual([await result(), existsSync(inMachine('/worked'))], ['watchdog', true]);
  },
);

test("the manual's drop-ins return one right, or all of them", NEEDS_SYSTEMD, async () => {
  const page = readFileSync(join(CHECKOUT, 'docs/reference/systemd.md'), 'utf8');
  const [one = '', all = ''] = [...page.matchAll(/```ini\n([^`]+)/g)].map(([, text]) => text);
  const rest = (names: string[]): string[] => names.filter((name) => !/module|AF_ALG/.test(name));
  const report = await probe(unitText('weir.service'), one);
  assertLoses(report, rest(AGENT_LOSES), rest(DENIED_CALLS), rest(DENIED_FAMILIES));
  assert.deepEqual(await probe(unitText('weir.service'), all), unrestricted);
});
