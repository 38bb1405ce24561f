/**
 * Measures the permanent page in Chromium, on a host with 200 enforced containers, 30 days of history and 1,000 entries in
 * the review. Browser, page server and agent share the processors.
 */
import type { api } from '../base/core/index.ts';
import { callApi, sleep, until, type Visit, visitPermanent, WEIR } from '../test/index.ts';
import { megabytesOf } from './history.ts';
import { knock, withLargeServer } from './large-server.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';
import type { Testbed } from './testbed.ts';

const PASSWORD = 'the password of the benchmark';
/** The time in which the agent finishes the requests of a page that was closed. */
const SETTLE_MS = 2000;

/** Returns the milliseconds from opening the page with this fragment until it shows an element. */
async function timeView({ page, url }: Visit, fragment: string, selector: string): Promise<number> {
  await page.goto('about:blank');
  await sleep(SETTLE_MS);
  await page.goto(`${url}#${fragment}`, { waitUntil: 'commit' });
  return page.evaluate<number>(`new Promise((resolve) => {
    const frame = () => document.querySelector('${selector}') ? setTimeout(() => resolve(performance.now())) : requestAnimationFrame(frame);
    frame();
  })`);
}

/** Returns the milliseconds from a click on Allow until the agent has confirmed that the rules are in force. */
async function timeClick(browser: Visit, { id }: api.ReviewEntry): Promise<number> {
  const { page } = browser;
  await timeView(browser, `view=review&entry=${id}`, '.choice .primary');
  await sleep(SETTLE_MS); // The user reads the entry.
  const answered = page.waitForResponse((response) => response.request().method() === 'POST');
  await page.locator('.choice .primary').click();
  const response = await answered;
  if (!response.ok()) throw new Error(await response.text());
  return response.request().timing().responseStart;
}

/** Returns the resident megabytes of the page's server, or 0 if it does not run. */
async function serverMegabytes({ host, agentPid }: Testbed): Promise<number> {
  const { stdout } = await host.machine.attempt(['pgrep', '-P', String(agentPid), '-f', 'page-server']);
  return stdout === '' ? 0 : megabytesOf(Number(stdout));
}

async function measure(testbed: Testbed, browser: Visit, rounds: number): Promise<FigureRow[]> {
  const { page, url } = browser;
  const { entries } = await callApi<api.Review>(testbed.host, '/v1/review');
  const time = async (what: string, once: (round: number) => Promise<number>): Promise<FigureRow> => {
    const values: number[] = [];
    while (values.length < rounds) values.push(await once(values.length));
    return { what, unit: 'ms', bar: { atMost: 1000 }, rounds, value: spread(values) };
  };
  await page.goto(url);
  await page.getByLabel('Password').fill(PASSWORD);
  await page.keyboard.press('Enter');
  await page.locator('.project').first().waitFor();
  const rows = [
    await time('the first screen has all containers', () => timeView(browser, '', '.project')),
    await time(`the review has its ${entries.length} entries`, () =>
      timeView(browser, 'view=review', '.entry'),
    ),
    await time("a container's 30 days are drawn", () =>
      timeView(browser, 'view=container&name=project-1/service-20&hours=720', '.chart'),
    ),
    await time('a click on Allow is in force', (round) => timeClick(browser, entries[round]!)),
  ];
  const memory = {
    what: 'its server, with a visitor',
    unit: 'MB',
    rounds: 1,
    value: spread([await serverMegabytes(testbed)]),
  };
  await page.context().close();
  await until(
    'the server has ended without a visitor',
    async () => (await serverMegabytes(testbed)) === 0,
    300_000,
  );
  return [...rows, memory];
}

export async function page(testbed: Testbed, rounds: number): Promise<Report> {
  const { host } = testbed;
  await using browser = await visitPermanent(host.machine);
  const use = async (addresses: ReadonlyMap<string, string>): Promise<FigureRow[]> => {
    await host.run(['sh', '-c', `echo ${PASSWORD} | ${WEIR} ui password`]);
    await host.weir('protect', '--all', '--enforce', '--yes');
    await knock(testbed, addresses);
    return measure(testbed, browser, rounds);
  };
  return { title: 'The permanent page', figures: await withLargeServer(testbed, use, browser.flags) };
}
