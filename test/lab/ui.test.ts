/** Tests the page of `weir ui` in Chromium, with a real agent and real traffic. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { AgentProcess } from './agent-process.ts';
import { agentSocketOf } from './api.ts';
import { assertAccessible, visit, type Visit } from './browser.ts';
import { addressOf, IMAGE, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { isLong, lab } from './lab-test.ts';
import { until } from './run.ts';

const MARKUP = '/<img/src=x>';

let browser: Visit;
let agent: Awaited<ReturnType<LabHost['agent']>>;
let web = '';

after(() => browser?.[Symbol.asyncDispose]());
const ui = lab({ name: 'ui', prefersNewDockerd: !isLong }, async (host) => {
  [agent] = await Promise.all([host.agent(), host.image(IMAGE)]);
  browser = await visit(agentSocketOf(host));
  await browser.page.goto(`${browser.url}#view=map`);
});

async function status(host: LabHost, client: string, path = '/'): Promise<string> {
  const curl = ['curl', '-sm', '1', '-o', '/dev/null', '-w', '%{http_code}', `http://${web}${path}`];
  return (await host.attemptIn(client, ...curl)).stdout;
}

/** Repeats the request, because its time limit is short. */
function answered(host: LabHost, client: string, code: string, path = '/'): Promise<boolean> {
  return until(`${client} gets ${code}`, async () => (await status(host, client, path)) === code);
}

const edge = (name: string) => browser.page.getByRole('button', { name });
const show = (name: string | RegExp) => browser.page.getByRole('link', { name, exact: true }).click();

ui.test('the map shows a denial live, and the rule that it offers allows the connection', async (host) => {
  const { page } = browser;
  await page.getByText('No containers yet').waitFor();
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  [web] = await Promise.all([
    start(host, 'web', { network: 'shop', labels: ['weir.ingress=api:80 GET /'] }),
    start(host, 'api', { network: 'shop' }),
    start(host, 'tool', { network: 'shop' }),
  ]);
  await Promise.all([answered(host, 'api', '200'), status(host, 'tool')]);
  await edge('api to web, port 80, allowed').waitFor();
  await edge('tool to web, port 80, denied').press('Enter');
  await page.getByText(`-l weir.ingress='api:80 GET /, tool:80/tcp'`).waitFor();
  await page.getByText('Or import a rule').press('Enter');
  await assertAccessible(browser.page);

  const command = await page.locator('details pre').innerText();
  await host.run(['sh', '-c', command.replace('sudo weir', WEIR)]);
  await answered(host, 'tool', '200');
  await edge('tool to web, port 80, allowed').waitFor();
  await edge('tool to web, port 80, now allowed').waitFor();
  await page.getByText('Or import a rule').waitFor({ state: 'detached' });
  await page.keyboard.press('Escape');
  await page.locator('.edge:focus').waitFor();
});

ui.test('a drag moves the map and selects nothing, and a key fits it again', async () => {
  const { page } = browser;
  const box = page.getByRole('button', { name: 'web 1 container' });
  const { x, y } = (await box.boundingBox())!;
  await page.mouse.move(x + 20, y + 20);
  await page.mouse.down();
  await page.mouse.move(x - 80, y + 20, { steps: 3 });
  await page.mouse.up();
  const isAt = (left: number) => async () => Math.abs((await box.boundingBox())!.x - left) < 5;
  await until('the map has moved', isAt(x - 100));
  assert.equal(await page.locator('.panel').count(), 0);
  await page.keyboard.press('0');
  await until('the map is back', isAt(x));
});

ui.test('a box can be hidden and shown again', async () => {
  const { page } = browser;
  await page.getByRole('button', { name: 'tool 1 container' }).click();
  await show('Hide');
  await edge('tool to web').first().waitFor({ state: 'detached' });
  await edge('api to web, port 80, allowed').waitFor();
  await page.getByRole('button', { name: 'Show 1 hidden' }).click();
  await edge('tool to web, port 80, now allowed').waitFor();
});

ui.test('the flow table keeps its filters in the address, and a path stays text', async (host) => {
  const { page } = browser;
  await answered(host, 'api', '403', MARKUP);
  await show('Flows');
  await page.getByLabel('Verdict').selectOption('denied');
  await page.getByLabel('From').fill('api');
  await page.reload();
  await page.getByRole('cell', { name: MARKUP }).first().click();
  assert.equal(await page.locator('.flows tbody tr', { hasText: /allowed|tool/ }).count(), 0);
  assert.equal(await page.locator('img').count(), 0);
  await page.getByRole('button', { name: 'Dark theme' }).click();
  await assertAccessible(browser.page);
});

ui.test('the other views show the host, and offer no change', async () => {
  const { page } = browser;
  for (const [view, text] of [
    ['Server', 'sudo weir protect --all'],
    ['web', 'api:80 GET /'],
    ['Rules', 'label weir.ingress'],
    ['Suggested', 'docker run --name web'],
    [/^Status: /, 'ready'],
  ] as const) {
    await show(view);
    await page.getByText(text).first().waitFor();
    assert.equal(await page.getByRole('button', { name: /learn|Cut off/ }).count(), 0);
    await assertAccessible(page);
  }
});

ui.test.long('a DNS query that the datapath drops is shown and advised by its name', async (host) => {
  const { page } = browser;
  await show('Map');
  const server = await addressOf(host, 'tool', 'shop');
  // A rule on a name admits only the container's own DNS servers, so a query to another one needs that server's port.
  for (const [name, flags, entry] of [
    ['job', ['--dns', server], 'api.example.com:443'],
    ['stray', [], 'tool:53/udp'],
  ] as const) {
    await start(host, name, { network: 'shop', labels: ['weir.egress=web:80'], flags: [...flags] });
    await host.docker('exec', '-d', name, 'nslookup', '-type=A', 'api.example.com', server);
    await edge(`${name} to api.example.com, port DNS, denied`).press('Enter');
    await page.getByText(`-l weir.egress='web:80, ${entry}'`).waitFor();
    assert.equal(await edge(`${name} to tool`).count(), 0);
  }
});

ui.test.long('an edge shows its bytes, and one with refused connections is marked', async (host) => {
  const { page } = browser;
  await host.attemptIn('api', 'curl', '-s', 'http://tool:9');
  await edge('api to tool, port 9, allowed: ▲ 9 · refused').waitFor();
  await edge('api to web, port 80, allowed').press('Enter');
  await page.getByRole('row', { name: /^Received [\d.]+ k?B/ }).waitFor();
  await assertAccessible(browser.page);
});

ui.test('weir top has the same edges, and says which time it covers', async (host) => {
  const { stdout, stderr } = await host.attemptWeir('top', '--since', '7D');
  assert.match(stdout, /^api +web +80\/tcp +allowed +[\d.]+ k?B +[\d.]+ k?B +\d+ /m);
  assert.match(stdout, /^tool +web +80\/tcp +denied /m);
  assert.match(stderr, /cover only the last .* of 7d/);
});

ui.test.long('the page says when the agent is gone, and continues when it is back', async (host) => {
  const { page, errors } = browser;
  const tool = await addressOf(host, 'tool', 'shop');
  await host.docker('exec', '-d', 'web', 'sh', '-c', `sleep 600 | curl -s telnet://${tool}:81`);
  await edge('web to tool, port 81, allowed').waitFor();
  await (agent instanceof AgentProcess ? agent.stop() : agent.kill());
  await page.getByText('keeps trying').waitFor();
  await host.agent();
  await page.getByText('The agent is back').waitFor();
  await host.docker('exec', 'api', 'curl', '-s', 'http://tool:81');
  await edge('api to tool, port 9, 81, allowed').waitFor();
  assert.deepEqual(errors, []);
});

ui.test.long(
  'a new page has the denials and open connections from before the start of the agent',
  async () => {
    const { page, errors } = browser;
    await page.getByRole('combobox', { name: 'Last' }).selectOption('30 days');
    await page.reload();
    await page.getByText(/cover only the last .* of 30d/).waitFor();
    await edge('web to tool, port 81, allowed').press('Enter');
    await page.getByText('Open connections to port 81').waitFor();
    // a plugin was killed, which costs the newest history
    if (agent instanceof AgentProcess) {
      await edge('api to web, port 80, allowed').waitFor();
      await page.getByRole('button', { name: /tool to web, port 80, (denied|now allowed)/ }).press('Enter');
      await page.getByText('The rules allow it now').waitFor();
    }
    assert.deepEqual(errors, []);
  },
);
