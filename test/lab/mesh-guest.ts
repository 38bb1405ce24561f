/** Containers without Docker on the mesh network `shop`, with known traffic. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { addressIn, CniContainer, withResolver } from './cni.ts';
import { compile } from './compile.ts';
import { download, LARGE_BYTES, SECRET } from './encrypted-lab.ts';
import type { LabHost } from './host.ts';
import { exitCode, until } from './run.ts';

const ECHO_PORT = '7';
const CURL = ['curl', '-gs', '--noproxy', '*'];

export interface Conversation {
  /** Whether the connection has ended by itself. */
  hasEnded(): boolean;
  /** Ends it, and asserts that each message was answered. */
  end(): Promise<void>;
}

/** Serves its name and the file /large on port 80, and `talk` on port 7. */
export class Guest {
  readonly name: string;
  readonly host: LabHost;
  readonly ipv4: string;
  readonly ipv6: string;
  readonly #container: CniContainer;

  private constructor(host: LabHost, container: CniContainer, [ipv4 = '', ipv6 = '']: string[]) {
    [this.name, this.host, this.#container] = [container.name, host, container];
    [this.ipv4, this.ipv6] = [ipv4, ipv6];
  }

  static async start(host: LabHost, name: string, ...labels: string[]): Promise<Guest> {
    const container = await CniContainer.create(host.machine, name);
    const result = await container.add({ network: 'shop', args: [`app=${name}`, ...labels].join(';') });
    const guest = new Guest(host, container, [addressIn(result), addressIn(result, 1)]);
    const script = `mkdir /run/www-$0 && cd /run/www-$0 && echo $0 | tee index.html public >private
      yes ${SECRET} | head -c ${LARGE_BYTES} >large; busybox httpd -p 80; exec "$1" serve ${ECHO_PORT}`;
    host.machine.background(container.command('sh', '-c', script, name, await compile(host, 'talk')));
    await until(`${name} listens`, async () =>
      (await container.run('ss', '-Hltn')).includes(`:${ECHO_PORT} `),
    );
    return guest;
  }

  /** Returns the answer of a server, or '' without one. Names that end with .weir need no DNS server. */
  async get(server: string, path = '/', seconds = 1.5): Promise<string> {
    const url = `http://${server.includes(':') ? `[${server}]` : server}${path}`;
    const curl = this.#container.command(...CURL, '--connect-timeout', String(seconds), '-m', '20', url);
    const resolver = `nameserver ${this.ipv4.replace(/\d+$/, '254')}\n`;
    return (await this.host.attempt(withResolver(resolver, curl))).stdout.trim();
  }

  /** Waits until it reaches these containers in both families. */
  async untilReaches(...others: Guest[]): Promise<void> {
    for (const { name, ipv4, ipv6 } of others)
      for (const address of [ipv4, ipv6])
        await until(
          `${this.name} reaches ${name} at ${address}`,
          async () => (await this.get(address, '/', 0.5)) === name,
        );
  }

  /** Whether the large file arrives completely. */
  async downloads(address: string, seconds = 20): Promise<boolean> {
    const command = this.#container.command(
      ...download(address),
      '-g',
      '--noproxy',
      '*',
      '-m',
      String(seconds),
    );
    return (await this.host.attempt(command)).stdout === String(LARGE_BYTES);
  }

  /** Opens one connection that is used all the time. */
  async talkTo({ ipv4 }: Guest): Promise<Conversation> {
    const talk = [join(this.host.machine.folder, 'talk'), 'stream', ipv4, ECHO_PORT, '50000'];
    const child = this.host.machine.background(this.#container.command(...talk));
    let output = '';
    child.stdout?.on('data', (chunk: Buffer) => (output += chunk.toString()));
    const ended = exitCode(child);
    await until(`${this.name} has a connection`, async () => {
      assert.equal(output, '');
      return (await this.connections()).includes(`${ipv4}:${ECHO_PORT}`);
    });
    return {
      hasEnded: () => output !== '',
      end: async () => {
        assert.equal(output, '', `the connection of ${this.name} has ended`);
        child.kill('SIGTERM');
        await ended;
        const { sent, answered } = JSON.parse(output) as Record<'sent' | 'answered', number>;
        assert.ok(sent > 0 && answered === sent, output);
      },
    };
  }

  async remove(): Promise<void> {
    await this.#container.succeed('DEL', { network: 'shop' });
  }

  /** Returns its established TCP connections, as text. */
  connections(): Promise<string> {
    return this.#container.run('ss', '-Htn', 'state', 'established');
  }
}
