/**
 * Measures the page of `weir ui` with 200 services. The flows come from a stand-in for the agent, so that only the page
 * and its server use the processors.
 */
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import type { api } from '../base/core/index.ts';
import { sleep, visit, type Visit } from '../test/index.ts';
import type { Bench } from './bench.ts';
import type { FigureRow, Report } from './report.ts';
import { spread } from './spread.ts';

const SERVICES = 200;
/** The page would fold them, and then draw no edges. */
const PROJECTS = Array.from({ length: SERVICES / 10 }, (_, at) => `project${at}`);
const RECORDED = 1000;
const PER_SECOND = 500;
const LOAD_MS = 5000;
const ANSWERS: Record<string, unknown> = {
  '/v1/endpoints?scope=cluster': { endpoints: [], unavailable: [] },
  '/v1/review': { entries: [], unavailable: [] },
  '/v1/status': { state: 'ok', components: {} },
};

/** Resolves to the longest time between two frames, in milliseconds. */
const LONGEST_FRAME = `new Promise((resolve) => {
  let [last, longest] = [performance.now(), 0];
  const end = last + ${LOAD_MS};
  const frame = () => {
    const now = performance.now();
    [last, longest] = [now, Math.max(longest, now - last)];
    if (now < end) requestAnimationFrame(frame);
    else resolve(longest);
  };
  frame();
})`;

/** Resolves to the time since the page was requested, when it has so many of these elements. */
const shown = (selector: string, count: number): string => `new Promise((resolve, reject) => {
  const frame = () => {
    if (document.querySelectorAll('${selector}').length < ${count}) requestAnimationFrame(frame);
    else setTimeout(() => resolve(performance.now()));
  };
  frame();
  setTimeout(() => reject(new Error('the page does not show ${selector}')), 30000);
})`;

function peer(project: string, name: string): api.FlowPeer {
  const labels = [
    `container:com.docker.compose.project=${project}`,
    `container:com.docker.compose.service=${name}`,
  ];
  return { ip: '10.0.0.2', port: 8080, identity: 300, labels };
}

function flowLine(number: number, client = `service${(number % 10) >> 2}`): string {
  const project = PROJECTS[Math.floor((number % SERVICES) / 10)]!;
  const outcome =
    number % 50 === 7
      ? ({ type: 'drop', verdict: 'dropped', reason: 'Policy denied', reasonCode: 133 } as const)
      : ({ type: 'policy-verdict', verdict: 'allowed', reason: 'L3-L4', reasonCode: 0 } as const);
  const flow: api.Flow = {
    time: new Date().toISOString(),
    ...outcome,
    source: peer(project, client),
    destination: peer(project, `service${(number % 10) + 1}`),
    direction: 'ingress',
    protocol: 'TCP',
    ctState: 'new',
    rule: 0,
    ruleLabels: [],
    policyRevision: 1,
    length: 60,
    interface: '',
    summary: '',
  };
  return `${JSON.stringify(flow)}\n`;
}

const flowLines = (first: number, count: number): string =>
  Array.from({ length: count }, (_, at) => flowLine(first + at)).join('');

/** Returns the milliseconds until the map is drawn, until a denial shows, and the longest frames of map and table. */
async function round({ page, url }: Visit, send: (lines: string) => void): Promise<number[]> {
  await page.goto('about:blank');
  await page.goto(`${url}#view=map&unfold=${PROJECTS.join('%0A')}`, { waitUntil: 'commit' });
  const drawnMs = await page.evaluate<number>(shown('.edge', SERVICES));
  let sent = 0;
  const load = setInterval(() => send(flowLines((sent += PER_SECOND / 50), PER_SECOND / 50)), 20);
  try {
    await sleep(500);
    const start = performance.now();
    send(flowLine(7, 'intruder'));
    await page.evaluate(shown('.edge.denied[aria-label*=intruder]', 1));
    const denialMs = performance.now() - start;
    const map = await page.evaluate<number>(LONGEST_FRAME);
    await page.getByRole('link', { name: 'Flows' }).click();
    return [drawnMs, denialMs, map, await page.evaluate<number>(LONGEST_FRAME)];
  } finally {
    clearInterval(load);
  }
}

async function measurePage(folder: string, rounds: number): Promise<Report> {
  let stream: ServerResponse | undefined;
  const agent = createServer((request, response) => {
    const { url = '' } = request;
    if (url !== '/v1/flows') return void response.end(JSON.stringify(ANSWERS[url] ?? []));
    request.once('data', (query) => {
      if (String(query).includes('"follow"')) (stream = response).write(flowLines(0, RECORDED));
      else response.end();
    });
  });
  const socket = join(folder, 'ui.sock');
  await once(agent.listen(socket), 'listening');
  const results: number[][] = [];
  try {
    await using browser = await visit(socket);
    while (results.length < rounds) results.push(await round(browser, (lines) => stream?.write(lines)));
  } finally {
    agent.close().closeAllConnections();
  }
  const row = (at: number, what: string, atMost: number): FigureRow => {
    return { what, unit: 'ms', value: spread(results.map((each) => each[at]!)), rounds, bar: { atMost } };
  };
  return {
    title: `The page, with ${SERVICES} services and ${PER_SECOND} flows a second`,
    figures: [
      row(0, `until the map of ${RECORDED} flows is drawn`, 1000),
      row(1, 'until a new denial is on the map', 1000),
      row(2, 'longest frame of the map', 200),
      row(3, 'longest frame of the flow table', 200),
    ],
  };
}

export const ui: Bench = ({ host }, rounds) => measurePage(host.machine.folder, rounds);
