// docs/reference/settings.md, from the tables that agent/config/settings.ts lists.
/* oxlint-disable no-restricted-imports -- reads the compiled files, which no index exports */
import { settingFlag, SETTINGS, TOPICS } from '../../dist/agent/config/settings.js';
import { sentence } from './help-pages.js';
import { plain, table } from './markdown.js';

const KEYS = new Set(Object.keys(SETTINGS).map(settingFlag));
/** The help of a setting whose default is no value describes it at its end. */
const DESCRIBED = / \(default: (.+)\)$/;
/** Defaults that differ between hosts. */
const OF_HOST = { nodeName: 'the host name' };

function defaultOf(name, { help, fallback }) {
  const value = typeof fallback === 'string' ? fallback : fallback();
  return OF_HOST[name] ?? (value === '' ? (DESCRIBED.exec(help)?.[1] ?? '') : `\`${value}\``);
}

/** Names other settings by their keys, and puts examples into code spans. */
function meaningOf({ help }) {
  const text = help
    .replace(DESCRIBED, '')
    .replace(/"([^"]+)"|--([a-z\d-]+)/g, (all, example, flag) =>
      example !== undefined || KEYS.has(flag) ? `\`${example ?? flag}\`` : all,
    );
  return plain(sentence(text));
}

function row([name, setting]) {
  const key = settingFlag(name);
  const value = setting.placeholder.replace(/^\[(.*)\]$/, '<$1>');
  return [`\`${key}: ${value}\``, defaultOf(name, setting), meaningOf(setting)];
}

export const blocks = Object.entries(TOPICS).flatMap(([topic, settings]) => [
  `## ${topic}`,
  table(['key', 'default', 'meaning'], Object.entries(settings).map(row)),
]);
