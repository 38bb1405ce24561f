/**
 * Entry point of `weir firewall-table`. At boot, it loads the host firewall's nftables table before the agent starts, so
 * that the host is not open in the meantime. It needs neither the agent nor its store.
 */
import { join } from 'node:path';
import { describeError, helpMark, isListening, UserError } from '../base/core/index.ts';
import { BLOCK_FOLDER, loadAtBoot, StoredLists } from '../features/block/index.ts';
import { gateAtBoot } from '../features/bridges/index.ts';
import { savedContent, FirewallTable, readSaved, type SavedFirewall } from '../features/firewall/index.ts';
import { loadConfig } from './config/config.ts';
import { type AgentConfig, SETTINGS } from './config/settings.ts';

const USAGE = `Usage: weir firewall-table load|remove [options of weir agent]

Loads the table of the host firewall as the agent has last saved it, or removes it until the agent starts.
After a boot, load also puts the block lists into force, and makes containers on Docker's bridges wait for their rules.`;

type Folders = Pick<AgentConfig, 'stateDir' | 'runDir' | 'bpffs'> & Partial<Pick<AgentConfig, 'bridges'>>;

/**
 * Returns the configured folders, or undefined for --help. Without arguments, an invalid configuration falls back to
 * the default folders, because it must not leave the host open.
 */
function parseFolders(argv: string[]): Folders | undefined {
  try {
    const loaded = loadConfig(argv);
    return 'help' in loaded ? undefined : loaded.config;
  } catch (error) {
    if (argv.length > 0) throw error;
    process.stderr.write(
      `weir firewall-table: using the default folders: ${describeError(error)}${helpMark(error)}\n`,
    );
    return {
      stateDir: String(SETTINGS['stateDir']?.fallback),
      runDir: String(SETTINGS['runDir']?.fallback),
      bpffs: String(SETTINGS['bpffs']?.fallback),
    };
  }
}

/** Writes the saved firewall to the kernel, or removes the table if `saved` is undefined. Returns the line to print. */
async function writeTable({ stateDir }: Folders, saved: SavedFirewall | undefined): Promise<string> {
  const lists = saved && (await StoredLists.open(join(stateDir, BLOCK_FOLDER)));
  const content = saved && savedContent(saved, (name) => lists?.set(name));
  const table = new FirewallTable();
  table.write(content);
  table.close();
  return content === undefined
    ? 'the host firewall has no table'
    : `host firewall loaded, mode ${saved?.mode}`;
}

async function loadBlockLists(folders: Folders): Promise<string | undefined> {
  const devices = await loadAtBoot(folders);
  return devices && `block lists loaded on ${devices.join(', ') || 'no device'}`;
}

async function run([action = '', ...argv]: string[]): Promise<string | undefined> {
  if (['-h', '--help'].includes(action)) return USAGE;
  if (!['load', 'remove'].includes(action))
    throw new UserError('USAGE', `"${action}" is no action`, { hint: 'write load or remove' });
  const folders = parseFolders(argv);
  if (folders === undefined) return USAGE;
  if (await isListening(join(folders.runDir, 'weir.sock')))
    return 'nothing changed: the running agent keeps the table';
  if (action === 'remove') return writeTable(folders, undefined);
  // report a failure of the firewall here, so that the block lists are still loaded
  await report(async () => writeTable(folders, readSaved(folders.stateDir)));
  await report(async () =>
    gateAtBoot(folders) ? "new containers on Docker's bridges wait for the agent" : undefined,
  );
  return loadBlockLists(folders);
}

async function report(step: () => Promise<string | undefined>): Promise<void> {
  try {
    const line = await step();
    if (line !== undefined) process.stdout.write(`${line}\n`);
  } catch (error) {
    process.stderr.write(`weir firewall-table: ${describeError(error)}${helpMark(error)}\n`);
    process.exitCode = error instanceof UserError ? 2 : 1;
  }
}

await report(() => run(process.argv.slice(3)));
