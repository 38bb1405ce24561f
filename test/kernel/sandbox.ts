/** A network namespace with the container side of an endpoint, as Docker creates it. */
import { spawn, spawnSync } from 'node:child_process';
import type { ChildProcess, StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import type { Attachment, EndpointSpec } from '../../network/datapath/index.ts';

/** Only a test that fails waits this long. `assertDropped` proves a denial. */
const TIMEOUT_S = 30;

export class Sandbox implements AsyncDisposable {
  readonly #holder: ChildProcess;
  readonly #inside: ChildProcess[] = [];

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
  }

  /** Creates an empty namespace. */
  static async open(): Promise<Sandbox> {
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'ip link set lo up; echo up; exec cat'], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    await once(holder.stdout, 'data');
    return new Sandbox(holder);
  }

  static async of(made: Attachment, { ipv4 = '', network }: EndpointSpec): Promise<Sandbox> {
    const sandbox = await Sandbox.open();
    sandbox.connect(made.containerInterface, ipv4, network.gateway4 ?? '');
    return sandbox;
  }

  /** Takes the container side of an endpoint, and gives it its address and routes. */
  connect(device: string, ipv4: string, gateway: string): void {
    this.take(device);
    this.ip('address', 'add', `${ipv4}/32`, 'dev', 'eth0');
    this.ip('route', 'add', gateway, 'dev', 'eth0', 'scope', 'link');
    this.ip('route', 'add', 'default', 'via', gateway);
  }

  /** Moves a device into the namespace as eth0 and sets it up. */
  take(device: string): void {
    const { status, stderr } = spawnSync('ip', ['link', 'set', device, 'netns', String(this.#holder.pid)], {
      encoding: 'utf8',
    });
    if (status !== 0) throw new Error(`move ${device}: ${stderr}`);
    this.ip('link', 'set', device, 'name', 'eth0');
    this.ip('link', 'set', 'eth0', 'up');
  }

  ip(...args: string[]): void {
    const { status, stderr } = this.run(['ip', ...args]);
    if (status !== 0) throw new Error(`ip ${args.join(' ')}: ${stderr}`);
  }

  run([command = '', ...args]: string[]): { status: number | null; stdout: string; stderr: string } {
    return spawnSync('nsenter', [...this.#entry, command, ...args], { encoding: 'utf8' });
  }

  /** Starts a process in the namespace. It is killed when the sandbox is disposed. */
  start([command = '', ...args]: string[], stdio: StdioOptions = 'ignore'): ChildProcess {
    const process = spawn('nsenter', [...this.#entry, command, ...args], { stdio });
    this.#inside.push(process);
    return process;
  }

  /** Starts an echo server. */
  serve(port: number): void {
    this.start(['busybox', 'nc', '-ll', '-p', String(port), '-e', 'cat']);
  }

  /** Sends a line to an echo server. Returns the response, or undefined if there is none. */
  send(address: string, port: number): string | undefined {
    const script = 'exec 3<>"/dev/tcp/$0/$1" && echo hello >&3 && read -r line <&3 && echo "$line"';
    const command = ['timeout', String(TIMEOUT_S), 'bash', '-c', script, address, String(port)];
    const { status, stdout } = this.run(command);
    return status === 0 ? stdout.trim() : undefined;
  }

  pings(address: string): boolean {
    return this.run(['busybox', 'ping', '-c', '1', '-W', String(TIMEOUT_S), address]).status === 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const process of [...this.#inside, this.#holder]) {
      if (process.exitCode !== null || process.signalCode !== null) continue;
      const ended = once(process, 'exit');
      process.kill('SIGKILL');
      await ended;
    }
  }

  /** A process in the namespace. */
  get pid(): number {
    return this.#holder.pid!;
  }

  /** Path of the network namespace. */
  get namespace(): string {
    return `/proc/${this.#holder.pid}/ns/net`;
  }

  get #entry(): string[] {
    return ['-t', String(this.#holder.pid), '--net', '--'];
  }
}
