/**
 * Builds images without a registry from this machine's static busybox and further binaries with their libraries. All
 * images contain curl, because the static busybox cannot resolve names without glibc's libraries.
 */
import { createHash } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { attempt, run } from './run.ts';

async function librariesOf(binary: string): Promise<string[]> {
  const listed = await attempt(['ldd', binary]); // ldd exits with 1 for a static binary, which has no libraries
  return [...listed.stdout.matchAll(/(\/\S+)/g)].map(([path]) => path).filter((path) => existsSync(path));
}

function copyInto(root: string, from: string, to: string): void {
  const target = join(root, to);
  if (existsSync(target)) return;
  mkdirSync(dirname(target), { recursive: true });
  copyFileSync(from, target);
}

/** Fills an empty folder with the files of an image. */
export async function fillRoot(root: string, binaries: string[]): Promise<void> {
  for (const folder of ['bin', 'etc', 'tmp', 'www']) mkdirSync(join(root, folder));
  writeFileSync(join(root, 'etc/passwd'), 'root:x:0:0::/:/bin/sh\n');
  const busybox = await run(['which', 'busybox']);
  copyInto(root, busybox, 'bin/busybox');
  for (const applet of (await run([busybox, '--list'])).split('\n')) {
    if (applet !== 'busybox') symlinkSync('busybox', join(root, 'bin', applet));
  }
  for (const binary of ['curl', ...binaries]) {
    const path = binary.includes('/') ? binary : await run(['which', binary]);
    rmSync(join(root, 'bin', basename(path)), { force: true });
    copyInto(root, path, join('bin', basename(path)));
    // The image has no ld.so.conf, by which this machine may find a library elsewhere.
    for (const library of await librariesOf(path))
      copyInto(root, library, /^(\/usr)?\/lib/.test(library) ? library : join('lib', basename(library)));
  }
  chmodSync(root, 0o755);
}

/** Imports an image into the dockerd whose socket is `docker.sock` in `folder`. */
export async function importImage(folder: string, name: string, binaries: string[]): Promise<void> {
  const root = mkdtempSync(join(folder, 'image-'));
  try {
    await fillRoot(root, binaries);
    const pipe = 'tar -C "$1" -c . | docker -H "unix://$2" import --change "ENV PATH=/bin" - "$3"';
    const command = ['bash', '-o', 'pipefail', '-c', pipe, 'import', root, join(folder, 'docker.sock'), name];
    // Before Docker 23, dockerd's helper for tar is killed if the thread that has started it ends (moby/moby#44215).
    await run(command).catch((error: Error) =>
      error.message.includes('tar file(signal: killed)') ? run(command) : Promise.reject(error),
    );
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/** Packs the files of `root` for `ctr images import`, by way of the new folder `work`. Returns the archive's path. */
export async function archiveOf(root: string, work: string, name: string, settings: object): Promise<string> {
  mkdirSync(work);
  await run(['tar', '-C', root, '-cf', join(work, 'layer.tar'), '.']);
  const digest = createHash('sha256')
    .update(readFileSync(join(work, 'layer.tar')))
    .digest('hex');
  const config = {
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    os: 'linux',
    config: { Env: ['PATH=/bin'], ...settings },
    rootfs: { type: 'layers', diff_ids: [`sha256:${digest}`] },
  };
  writeFileSync(join(work, 'config.json'), JSON.stringify(config));
  const manifest = [{ Config: 'config.json', RepoTags: [name], Layers: ['layer.tar'] }];
  writeFileSync(join(work, 'manifest.json'), JSON.stringify(manifest));
  await run(['tar', '-C', work, '-cf', `${work}.tar`, 'manifest.json', 'config.json', 'layer.tar']);
  return `${work}.tar`;
}
