/** Collects all interfaces from the tree in the current folder. It must be compiled. */
import { parse } from 'yaml';
import type { WeirLabel } from '../../base/core/index.ts';
import { commands, settings } from './commands.ts';
import { auditEvents, errors, metrics } from './emitted.ts';
import { type OpenApi, openApi } from './openapi.ts';
import type { Entry, Interfaces } from './snapshot.ts';
import { importNamed, readNamed } from './tree.ts';

function label(place: string, { key, syntax, summary, ofImage, typos = 'warn' }: WeirLabel): Entry[] {
  const name = `${place} ${key}`;
  const values = syntax.split('|').filter((value) => /^[a-z-]+$/.test(value));
  return [
    [name, `${syntax}\n${summary}`],
    [`${name} misspelt: ${typos}`],
    ...(place === 'container' ? [[`${name} from an image: ${ofImage ?? 'ignored'}`] as const] : []),
    ...values.map((value): Entry => [`${name} value: ${value}`]),
  ];
}

async function labels(): Promise<Entry[]> {
  return [
    ...(await importNamed<WeirLabel[]>('CONTAINER_LABELS')).flatMap((row) => label('container', row)),
    ...(await importNamed<WeirLabel[]>('NETWORK_OPTIONS')).flatMap((row) => label('network', row)),
  ];
}

/** The text of a reason is a fact too, because it is the label `reason` of `weir_drop_count_total`. */
async function dropReasons(): Promise<Entry[]> {
  const reasons = await importNamed<Record<number, [string, string]>>('DROP_REASONS');
  return Object.entries(reasons).flatMap(([code, [name, text]]): Entry[] => [
    [`${code} name: ${name}`],
    [`${code} text: ${text}`],
  ]);
}

export async function collectInterfaces(): Promise<Interfaces> {
  return {
    'audit-events': auditEvents(),
    commands: await commands(),
    'drop-reasons': await dropReasons(),
    errors: errors(),
    labels: await labels(),
    metrics: metrics(),
    openapi: openApi(parse(readNamed('openapi.yaml')) as OpenApi),
    settings: settings(),
  };
}
