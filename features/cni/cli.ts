/**
 * `weir cni install`: sets up weir for containerd, nerdctl, Nomad and Podman. These runtimes run a plugin program to
 * connect each container, so the command installs that program, and a CNI configuration for each given network. The
 * agent writes the files (install/installer.ts); this file defines the options and prints the result.
 */
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import {
  type Context,
  type OutputOptions,
  printable,
  show,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

type InstallOptions = OutputOptions & Omit<api.CniInstallRequest, 'networks'>;

/** Returns the lines of output about one installed file. */
export function fileText({ path, change, from }: api.CniFile): string {
  const moved = from === undefined ? '' : `Renamed ${from} to ${path}\n`;
  if (change === 'none') return moved || `${path} is up to date\n`;
  return (
    moved +
    (change === 'written'
      ? `Wrote ${path}\n`
      : `Kept ${path}, which was edited; delete it to get a new one\n`)
  );
}

/** Returns the line that says which network `ctr --cni` will use: that of the first configuration file. */
function defaultText({ default: first }: api.CniInstallation, networks: string[]): string {
  if (first === undefined || networks.length === 0) return '';
  const text = printable(
    `ctr --cni uses the first file, ${first.path} (network ${first.network || 'unknown'})`,
  );
  return networks.includes(first.network) ? `${text}\n` : `${text}; add --default to change that\n`;
}

export function absolute(folder: string): string {
  if (folder === '') throw usage('the name of a folder is empty', 'write a path such as /opt/cni/bin');
  return resolve(folder);
}

export function addCni(program: Command, context: Context): void {
  const group = program.command('cni').description('set up container runtimes other than Docker');
  withOutput(group.command('install'))
    .description('install the plugin for CNI and Podman, and a CNI configuration for each network')
    .argument('[network...]', 'name of a network; Podman needs none')
    .option('--default', 'make the first network the default of ctr --cni, also if the host has others')
    .option(
      '--bin-dir <folder>',
      'for CNI plugins (default: /opt/cni/bin, and /usr/lib/cni if it exists)',
      absolute,
    )
    .option('--conf-dir <folder>', 'for CNI configurations (default: /etc/cni/net.d)', absolute)
    .option(
      '--netavark-dir <folder>',
      "for Podman's plugins (default: /usr/local/libexec/netavark)",
      absolute,
    )
    .addOption(
      new Option('--cni-version <version>', 'of the configurations (default: 1.0.0)').choices([
        '0.3.0',
        '0.3.1',
        '0.4.0',
        '1.0.0',
        '1.1.0',
      ]),
    )
    .action(async (networks: string[], options: InstallOptions, command: Command) => {
      if (options.default === true && networks.length === 0)
        throw usage('--default needs a network', 'write weir cni install --default NETWORK');
      const { output: _output, ...settings } = options;
      const body: api.CniInstallRequest = { networks, ...settings };
      const result = await context.client(command).call('installCni', { body });
      await show(
        context.io,
        options,
        result,
        ({ files }) => files.map(fileText).join('') + defaultText(result, networks),
      );
    });
}
