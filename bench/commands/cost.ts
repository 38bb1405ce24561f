/** Measures what one command or one view of the page costs. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sleep, until, type Visit, WEIR } from '../../test/index.ts';
import { cpuSeconds, memory } from '../footprint.ts';
import { processTree } from '../proxy/cpu-time.ts';
import type { Testbed } from '../testbed.ts';

/** The agent rests if it uses less than a tenth of a CPU in this time. */
const REST_MS = 100;

/** The client is the command, or the browser's renderer. The agent's CPU time includes that of its helper processes. */
export type Cost = Record<'wallMs' | 'cpuMs' | 'clientMb' | 'agentMb', number>;
type ClientCost = Omit<Cost, 'agentMb'>;

const cpuMsOf = (pids: number[]): number => 1000 * pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
const resetPeak = (pid: number): void => writeFileSync(`/proc/${pid}/clear_refs`, '5');

/** Returns the agent's CPU time as soon as it rests, so that work which it puts off counts too. */
function cpuAtRest(pid: number): Promise<number> {
  const rest = async (): Promise<number | false> => {
    const before = cpuMsOf(processTree(pid));
    await sleep(REST_MS);
    const after = cpuMsOf(processTree(pid));
    return after - before < REST_MS / 10 && after;
  };
  // A helper process can end while it is read.
  return until('the agent rests', () => rest().catch(() => undefined));
}

async function withAgent({ agentPid }: Testbed, work: () => Promise<ClientCost>): Promise<Cost> {
  const before = await cpuAtRest(agentPid);
  resetPeak(agentPid);
  const client = await work();
  const cpuMs = client.cpuMs + (await cpuAtRest(agentPid)) - before;
  return { ...client, cpuMs, agentMb: memory(agentPid, 'VmHWM') };
}

/** Runs `weir LINE` with a shell, in the host's folder. Rejects if it fails. */
export function commandCost(testbed: Testbed, line: string): Promise<Cost> {
  const { folder } = testbed.host.machine;
  return withAgent(testbed, async () => {
    await testbed.host.run([
      'sh',
      '-c',
      `cd ${folder}; time -f '%e %U %S %M' -o time ${WEIR} >output ${line}`,
    ]);
    const [wall = 0, user = 0, system = 0, kib = 0] = readFileSync(join(folder, 'time'), 'utf8')
      .split(' ')
      .map(Number);
    return { wallMs: 1000 * wall, cpuMs: 1000 * (user + system), clientMb: kib / 1024 };
  });
}

async function renderersOf({ page }: Visit): Promise<number[]> {
  const session = await page.context().browser()!.newBrowserCDPSession();
  const { processInfo } = await session.send('SystemInfo.getProcessInfo');
  await session.detach();
  return processInfo.filter(({ type }) => type === 'renderer').map(({ id }) => id);
}

/** Opens the page, and resolves when it shows an element, and has drawn the first answer to each of its requests. */
async function openView({ page, url }: Visit, fragment: string, selector: string): Promise<void> {
  const [asked, answered] = [new Set<string>(), new Set<string>()];
  // The stream of flows never ends, and the traces of old denials run in the background.
  page.on(
    'request',
    (request) => /v1\/(flows$|policy\/trace)/.test(request.url()) || asked.add(request.url()),
  );
  page.on('requestfinished', (request) => answered.add(request.url()));
  await page.goto(`${url}#${fragment}`);
  await page.locator(selector).first().waitFor({ state: 'attached' });
  for (let drawn = -1; drawn !== asked.size;) {
    while (!asked.isSubsetOf(answered)) await sleep(10);
    drawn = asked.size;
    await page.evaluate('new Promise((done) => requestAnimationFrame(() => setTimeout(done)))');
  }
  await page.removeAllListeners('request', { behavior: 'wait' });
  await page.removeAllListeners('requestfinished', { behavior: 'wait' });
}

export function viewCost(
  testbed: Testbed,
  browser: Visit,
  fragment: string,
  selector: string,
): Promise<Cost> {
  return withAgent(testbed, async () => {
    const earlier = new Map((await renderersOf(browser)).map((pid) => [pid, cpuMsOf([pid])]));
    for (const pid of earlier.keys()) resetPeak(pid);
    const start = performance.now();
    await openView(browser, fragment, selector);
    const [wallMs, pids] = [performance.now() - start, await renderersOf(browser)];
    const cpuMs = pids.reduce((sum, pid) => sum + cpuMsOf([pid]) - (earlier.get(pid) ?? 0), 0);
    const clientMb = Math.max(...pids.map((pid) => memory(pid, 'VmHWM')));
    await browser.page.goto('about:blank');
    return { wallMs, cpuMs, clientMb };
  });
}
