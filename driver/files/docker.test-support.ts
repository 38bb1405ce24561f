/** Creates Docker's data folder for tests, in the format of dockerd. */
import { appendFileSync, mkdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { DockerFolder } from './docker-folder.ts';

interface NetworkOptions {
  NetworkID?: string;
  IPAMConfig?: { IPv4Address: string };
  IPAddress?: string;
  Aliases?: string[];
  Links?: string[];
}

interface ContainerOptions {
  networks?: Record<string, NetworkOptions | null>;
  labels?: Record<string, string>;
  image?: string;
  manifest?: string;
  storage?: string;
  /** Wall time in milliseconds. */
  finishedAt?: number;
  isRunning?: boolean;
  /** Process ID of a running container. */
  pid?: number;
  sandbox?: string;
  /** Why it could not start again. */
  error?: string;
}

/** Returns a container ID of 64 digits that is derived from `name`. */
export function idOf(name: string): string {
  return Buffer.from(name).toString('hex').padEnd(64, '0');
}

export class FakeDockerFolder implements DockerFolder {
  readonly path: string;
  readonly mounts: string;

  constructor() {
    this.path = temporaryFolder();
    this.mounts = join(this.path, 'mounts');
    writeFileSync(this.mounts, '');
    this.write('network/files/local-kv.db', '\0\0\u0001');
  }

  write(file: string, content: unknown): void {
    mkdirSync(dirname(join(this.path, file)), { recursive: true });
    writeFileSync(join(this.path, file), typeof content === 'string' ? content : JSON.stringify(content));
  }

  container(name: string, options: ContainerOptions = {}): void {
    const { networks = { app: null }, labels = {}, image = 'sha256:1', storage = 'overlay2' } = options;
    const { finishedAt = 0, isRunning = false, pid = 1, sandbox = '' } = options;
    const id = idOf(name);
    this.write(`containers/${id}/config.v2.json`, {
      ID: id,
      Name: `/${name}`,
      Image: image,
      ImageManifest: options.manifest === undefined ? null : { digest: options.manifest },
      Driver: storage,
      State: {
        Pid: isRunning ? pid : 0,
        FinishedAt: new Date(finishedAt).toISOString(),
        Error: options.error,
      },
      HasBeenStartedBefore: finishedAt > 0,
      Config: { Labels: labels },
      NetworkSettings: { SandboxID: sandbox, Networks: networks },
    });
    this.write(`image/${storage}/layerdb/mounts/${id}/mount-id`, `layer-${name}`);
  }

  /** Mounts the container's root file system. */
  mount(name: string, time = 1000): void {
    const layer = join(this.path, 'overlay2', `layer-${name}`);
    mkdirSync(join(layer, 'merged'), { recursive: true });
    utimesSync(layer, time / 1000, time / 1000);
    appendFileSync(this.mounts, `overlay ${layer}/merged overlay rw 0 0\n`);
  }

  /** Mounts the root file system of a container with the storage `overlayfs`, as containerd's image store does. */
  mountSnapshot(name: string, time: number): void {
    rmSync(join(this.path, 'image/overlayfs/layerdb/mounts', idOf(name)), { recursive: true });
    const work = join(this.path, 'containerd snapshots', name, 'work');
    mkdirSync(work, { recursive: true });
    utimesSync(work, time / 1000, time / 1000);
    const options = `rw,workdir=${work.replaceAll(' ', '\\040')},uuid=on`;
    appendFileSync(
      this.mounts,
      `overlay ${this.path}/rootfs/overlayfs/${idOf(name)} overlay ${options} 0 0\n`,
    );
  }

  /** Mounts a network namespace for the container. `sandbox` has 12 digits. */
  namespace(name: string, sandbox: string, more: object = {}): void {
    const record = JSON.stringify({ ID: sandbox.padEnd(64, '1'), Cid: idOf(name), Eps: [], ...more });
    appendFileSync(join(this.path, 'network/files/local-kv.db'), `docker/network/v1.0/sandbox/\0${record}\0`);
    appendFileSync(this.mounts, `nsfs /run/docker/netns/${sandbox} nsfs rw 0 0\n`);
  }
}
