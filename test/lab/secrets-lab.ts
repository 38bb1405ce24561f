/** Tests of secrets on a host with HTTPS sites. Each test begins in the same state, whatever the one before has left. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import type { AgentProcess } from './agent-process.ts';
import { callApi, setPolicy } from './api.ts';
import { remove } from './containers.ts';
import { WEIR } from './host.ts';
import { BUNDLE, NETWORK, type Outside, startClient } from './https-lab.ts';
import type { Lab } from './lab-test.ts';
import type { Result } from './run.ts';

export const STATE = '/var/lib/weir';
export const FLOWS = '/run/log/weir/flows.jsonl';
/** Short words with dots, so that they stay in an archive if `weir bugtool` only recognizes the form of keys. */
export const [VALUE, NEXT, OF_RULE] = [0, 1, 2].map(() =>
  randomBytes(12)
    .toString('hex')
    .replace(/.{6}(?=.)/g, '$&.'),
) as [string, string, string];
export const BINDING = ['--for', 'api.example', '--header', 'Authorization: Bearer {}'];
/** Flags of `docker run`. */
export const CLIENT = ['--network', NETWORK, '--volume', BUNDLE];
/** The agent shows and stores as much as it can. */
const FLAGS = `--log-level debug --request-values show --flow-file ${FLOWS} --labels app --image-labels count`;

/** Returns a text as it is, in hex, and in base64 at each offset. */
export function formsOf(text: string): string[] {
  const base64 = [0, 1, 2].map((at) => Buffer.from(text.slice(at)).toString('base64').slice(0, -4));
  return [text, Buffer.from(text).toString('hex'), ...base64];
}

export function keyLinesOf(text: string): string[] {
  const lines = /PRIVATE KEY-----\n([^-]+)/.exec(text)?.[1]?.split('\n') ?? [];
  assert.ok(lines.length > 0);
  return lines.filter((line) => line.length === 64);
}

export class SecretsLab {
  /** What the commands of the present test have printed, and what it has read. */
  readonly shown: string[] = [];
  readonly #lab: Lab;
  readonly #outside: () => Outside;
  readonly #agents: AgentProcess[] = [];

  constructor(lab: Lab, outside: () => Outside) {
    this.#lab = lab;
    this.#outside = outside;
  }

  /** Defines a test that finds only the secret `api` with VALUE, and the container `agent` with its label. */
  readonly test = (title: string, body: Parameters<Lab['test']>[1]): void =>
    this.#lab.test(title, async (host, context) => {
      if (this.#agents.at(-1)?.running !== true) await this.startAgent();
      await this.#clear();
      await this.set('api', `${VALUE}\r\n`, BINDING);
      await startClient(host, 'agent', 'weir.secrets=api', 'weir.egress=api.example:443, other.example:443');
      await body(host, context);
    });

  async startAgent(): Promise<void> {
    const { host } = this.#lab;
    await host.killAgent();
    const agent = host.spawnAgent([...FLAGS.split(' '), '--upstream-ca', this.#outside().authority.cert]);
    this.#agents.push(agent);
    await agent.ready();
  }

  async stopAgent(): Promise<void> {
    await this.#agents.at(-1)?.stop();
  }

  /** Leaves the host without secrets, and with an agent that has the default settings. */
  async restore(): Promise<void> {
    if (this.#agents.at(-1)?.running !== true) return;
    await this.#clear();
    await this.stopAgent();
    await this.#lab.host.agent();
  }

  async weir(words: string[], input = ''): Promise<Result> {
    const result = await this.#lab.host.attempt([WEIR, ...words], { input });
    this.shown.push(result.stdout, result.stderr);
    return result;
  }

  async set(name: string, value: string, flags: string[] = []): Promise<void> {
    const { code, stderr } = await this.weir(['secret', 'set', name, ...flags], value);
    assert.equal(code, 0, stderr);
  }

  /** Returns the headers that the site gets for a request of a container. */
  async send(container: string, url: string, ...flags: string[]): Promise<Record<string, unknown>> {
    // the first answer for a name waits for its certificate, which may take longer than a resolver waits
    const curl = ['env', 'RES_OPTIONS=attempts:5', 'curl', '-sS', '-m', '60', ...flags, `https://${url}`];
    assert.equal(await this.#lab.host.runIn(container, ...curl), 'ok');
    return this.#outside().server.take()!.headers;
  }

  async status(): Promise<string> {
    const { state, message } = (await callApi<api.Status>(this.#lab.host, '/v1/status')).components[
      'secrets'
    ]!;
    return `${state}: ${message}`;
  }

  /** Starts the container `ruled`, for which the rule `name=key` sends the secret `unbound` with OF_RULE to other.example. */
  async startRuled(): Promise<void> {
    const { host } = this.#lab;
    await this.set('unbound', OF_RULE);
    const http = [{ headerMatches: [{ name: 'X-Key', mismatch: 'REPLACE', secret: { name: 'unbound' } }] }];
    const egress = [
      {
        toFQDNs: [{ matchName: 'other.example' }],
        toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }], rules: { http } }],
      },
      { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchPattern: '*' }] } }] },
    ];
    await setPolicy(host, [
      { labels: ['name=key'], endpointSelector: { matchLabels: { app: 'ruled' } }, egress },
    ]);
    await startClient(host, 'ruled', 'app=ruled');
    assert.equal((await this.send('ruled', 'other.example'))['x-key'], OF_RULE);
  }

  /** Asserts that `shown`, the logs and the other files of weir have no value, and none of these keys or that of the authority. */
  async expectNoSecretShown(...keys: string[]): Promise<void> {
    const { host } = this.#lab;
    const texts = [
      ...this.shown,
      host.dockerdLog(Infinity),
      ...this.#agents.map((agent) => agent.tail(Infinity)),
    ];
    for (const script of [
      `cat ${FLOWS}`,
      `find ${STATE} -type f ! -path '${STATE}/secrets/*' ! -name authority.pem -exec strings {} +`,
      `find /run/weir -type f ! -path '/run/weir/proxy/*' -exec cat {} +`,
      'ps axww',
    ])
      texts.push(await host.run(['sh', '-c', script]));
    const lines = [await host.run(['cat', `${STATE}/authority.pem`]), ...keys].flatMap(keyLinesOf);
    for (const wanted of [...[VALUE, NEXT, OF_RULE].flatMap(formsOf), ...lines]) {
      const text = texts.find((each) => each.includes(wanted));
      assert.equal(
        text?.slice(Math.max(0, text.indexOf(wanted) - 300), text.indexOf(wanted) + 100),
        undefined,
      );
    }
  }

  async #clear(): Promise<void> {
    const { host } = this.#lab;
    this.shown.length = 0;
    // an agent starts again when it has created a cluster
    await eventually(() => setPolicy(host, []));
    await remove(host);
    for (const { name } of await callApi<api.Secret[]>(host, '/v1/secrets'))
      await callApi(host, `/v1/secrets/${name}`, undefined, 'DELETE');
  }
}
