/** Writes a registry of npm and one of PyPI as static files, in a folder for each host name. */
import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { run } from '../../test/index.ts';

export const PACKAGES = 100;
export const SITES = ['registry.npmjs.org', 'pypi.org', 'files.pythonhosted.org'];
/** With these, a package is 80 KB, and about half of that compressed. */
const FILES = 10;
const FILE_BYTES = 4000;

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function writeSources(folder: string, extension: string): void {
  for (let at = 0; at < FILES; at++)
    write(join(folder, `part${at}.${extension}`), `data = "${randomBytes(FILE_BYTES).toString('hex')}"\n`);
}

/** Returns the entry for a lock file. */
async function writeTarball(root: string, name: string): Promise<object> {
  const [sources, path] = [join(root, 'sources', name), `registry.npmjs.org/${name}/-/${name}-1.0.0.tgz`];
  writeSources(join(sources, 'package'), 'js');
  write(join(sources, 'package/package.json'), JSON.stringify({ name, version: '1.0.0' }));
  write(join(root, path), '');
  await run(['tar', '-C', sources, '-czf', join(root, path), 'package']);
  const hash = createHash('sha512').update(readFileSync(join(root, path)));
  return { version: '1.0.0', resolved: `https://${path}`, integrity: `sha512-${hash.digest('base64')}` };
}

async function writeWheel(root: string, name: string): Promise<void> {
  const file = `${name}-1.0.0-py3-none-any.whl`;
  const path = `files.pythonhosted.org/packages/${file}`;
  const [sources, facts] = [
    join(root, 'sources', name, name),
    join(root, 'sources', name, `${name}-1.0.0.dist-info`),
  ];
  writeSources(sources, 'py');
  write(join(facts, 'METADATA'), `Metadata-Version: 2.1\nName: ${name}\nVersion: 1.0.0\n`);
  write(join(facts, 'WHEEL'), 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n');
  write(join(facts, 'RECORD'), '');
  write(join(root, path), '');
  await run(['/usr/bin/python3', '-m', 'zipfile', '-c', join(root, path), sources, facts]);
  write(
    join(root, 'pypi.org/simple', name, 'index.html'),
    `<!DOCTYPE html><a href="https://${path}">${file}</a>`,
  );
}

/** Also writes the folder `project`, which depends on all packages. */
export async function writePackages(root: string): Promise<void> {
  const names = Array.from({ length: PACKAGES }, (_, at) => `sample${at}`);
  const dependencies = Object.fromEntries(names.map((name) => [name, '1.0.0']));
  const packages: Record<string, object> = { '': { dependencies } };
  for (const name of names) {
    packages[`node_modules/${name}`] = await writeTarball(root, name);
    await writeWheel(root, name);
  }
  write(join(root, 'project/package.json'), JSON.stringify({ dependencies }));
  write(join(root, 'project/package-lock.json'), JSON.stringify({ lockfileVersion: 3, packages }));
  write(join(root, 'project/requirements.txt'), names.join('\n'));
}
