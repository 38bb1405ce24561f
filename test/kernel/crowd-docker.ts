/**
 * Gives the members of a crowd what a real dockerd would: a network namespace, a mount, and records in its data folder. The agent
 * finds that folder through a process named dockerd, for which `sleep` stands.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

export interface Member {
  endpointId: string;
  containerId: string;
  name: string;
  labels: Record<string, string>;
  address: string;
}

const DATABASE = 'network/files/local-kv.db';
/** The size of Docker's record of an endpoint, which is in the same file. */
const ENDPOINT_BYTES = 1_200;

const sh = (script: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)('sh', ['-ec', script, 'sh', ...args]);

const sandboxId = ({ name }: Member): string => createHash('sha256').update(`sandbox ${name}`).digest('hex');

/** The process must have a mount namespace of its own. */
export class CrowdDocker implements AsyncDisposable {
  readonly #folder = temporaryFolder();
  readonly #process: ChildProcess;

  constructor() {
    this.#write(DATABASE, '');
    this.#write('image/overlay2/imagedb/content/sha256/1', '{}');
    this.#write('netns/.keep', '');
    const program = join(this.#folder, 'dockerd');
    copyFileSync('/bin/sleep', program);
    const held = openSync(this.#write('volumes/metadata.db', ''), 'r');
    this.#process = spawn(program, ['1d'], { stdio: ['ignore', 'ignore', 'ignore', held] });
  }

  /** Does what dockerd does before its call Join. Returns the path of the network namespace. */
  async prepare(member: Member, network: string): Promise<string> {
    const { containerId, name } = member;
    const id = sandboxId(member);
    this.#describe(member, network, 0);
    this.#write(`image/overlay2/layerdb/mounts/${containerId}/mount-id`, `layer-${name}`);
    const record = { ID: id, Cid: containerId, ExtDNS2: [{ IPStr: '192.0.2.53', HostLoopback: false }] };
    appendFileSync(join(this.#folder, DATABASE), `${JSON.stringify(record)}\0${'x'.repeat(ENDPOINT_BYTES)}`);
    const path = this.#write(`netns/${id.slice(0, 12)}`, '');
    const root = join(this.#folder, 'overlay2', `layer-${name}`, 'merged');
    await sh('unshare --net="$1" ip link set lo up; mkdir -p "$2"; mount -t tmpfs root "$2"', path, root);
    return path;
  }

  /** Does what dockerd does after it. */
  async connect(sandbox: string, device: string, address: string): Promise<void> {
    await sh(
      `ip link set "$2" netns "$1" name eth0 up; nsenter --net="$1" ip address add "$3" dev eth0`,
      sandbox,
      device,
      address,
    );
  }

  /** Records that the process of a container runs. */
  started(member: Member, network: string): void {
    this.#describe(member, network, this.#process.pid ?? 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.kill('SIGKILL');
    await once(this.#process, 'exit');
    await sh('find "$1/netns" -type f ! -name .keep -exec umount --no-canonicalize {} +', this.#folder);
    await sh('find "$1" -maxdepth 3 -name merged -exec umount --no-canonicalize {} +', this.#folder);
  }

  #describe(member: Member, network: string, pid: number): void {
    const container = {
      ...{ ID: member.containerId, Name: `/${member.name}`, Image: 'sha256:1', Driver: 'overlay2' },
      State: { Pid: pid, FinishedAt: new Date(0).toISOString() },
      Config: { Labels: member.labels },
      NetworkSettings: { SandboxID: sandboxId(member), Networks: { [network]: null } },
    };
    this.#write(`containers/${member.containerId}/config.v2.json`, JSON.stringify(container));
  }

  #write(file: string, content: string): string {
    const path = join(this.#folder, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
    return path;
  }
}
