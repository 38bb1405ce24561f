/** A Compose project on one host. */
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parse } from 'yaml';
import { addressOf } from '../containers.ts';
import { CHECKOUT } from '../host.ts';
import type { LabHost } from '../host.ts';
import type { Result } from '../run.ts';

interface ComposeNetwork {
  driver?: string;
  ipam?: { driver?: string };
}

interface ComposeFile {
  networks?: Record<string, ComposeNetwork | null>;
}

/** Returns the Compose file with another driver for its networks and their IPAM. */
function withDriver(file: ComposeFile, driver: string): ComposeFile {
  const networks: Record<string, ComposeNetwork | null> = { default: null, ...file.networks };
  for (const [name, network] of Object.entries(networks))
    networks[name] = { ...network, driver, ipam: { ...network?.ipam, driver } };
  return { ...file, networks };
}

export class Stack {
  readonly #host: LabHost;
  readonly #name: string;
  readonly #options: string[];

  private constructor(host: LabHost, name: string, options: string[]) {
    this.#host = host;
    this.#name = name;
    this.#options = options;
  }

  /** Starts a Compose file of this folder. Without `driver`, the file is not changed. */
  static async up(host: LabHost, file: string, driver?: string): Promise<Stack> {
    const folder = join(CHECKOUT, 'test/lab/stacks');
    const content = parse(readFileSync(join(folder, file), 'utf8')) as ComposeFile;
    const name = basename(file, '.yaml');
    const copy = join(host.machine.folder, `${name}.json`);
    writeFileSync(copy, JSON.stringify(driver === undefined ? content : withDriver(content, driver)));
    const stack = new Stack(host, name, ['-p', name, '--project-directory', folder, '-f', copy]);
    await stack.compose('up', '-d');
    return stack;
  }

  compose(...command: string[]): Promise<string> {
    return this.#host.compose(...this.#options, ...command);
  }

  /** Returns the name of the service's container. */
  container(service: string, replica = 1): string {
    return `${this.#name}_${service}_${replica}`;
  }

  /** Runs a Docker command such as `stop` or `start` for the service's first container. */
  docker(command: string, service: string): Promise<string> {
    return this.#host.docker(command, this.container(service));
  }

  /** Runs a command in the service's first container. Rejects if the exit code is not 0. */
  exec(service: string, ...command: string[]): Promise<string> {
    return this.#host.docker('exec', this.container(service), ...command);
  }

  attemptExec(service: string, ...command: string[]): Promise<Result> {
    return this.#host.attemptDocker('exec', this.container(service), ...command);
  }

  /** Like `exec`, but cheaper, as root and in the root folder. See `attemptIn`. */
  run(service: string, ...command: string[]): Promise<string> {
    return this.#host.runIn(this.container(service), ...command);
  }

  attempt(service: string, ...command: string[]): Promise<Result> {
    return this.#host.attemptIn(this.container(service), ...command);
  }

  /** Returns the address of the service's first container on a network of the file. */
  address(service: string, network: string): Promise<string> {
    return addressOf(this.#host, this.container(service), `${this.#name}_${network}`);
  }
}
