/**
 * Derives the JSON schema of /etc/weir/weir.yaml from the settings, for editors; scripts/generate writes it to
 * docs/schemas/settings.json. It checks keys, choices and ranges of numbers. Only the agent checks other values, such as
 * addresses.
 */
import type { Setting } from '../../base/feature/index.ts';
import { settingFlag, SETTINGS } from './settings.ts';

type Schema = Record<string, unknown>;

const SCALARS = ['string', 'number', 'boolean'];

/** Returns the message with which a setting refuses a text; undefined if it accepts it. */
function refusal({ read }: Setting<unknown>, text: string): string | undefined {
  try {
    read(text);
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** A setting's reader is a plain function, so its choices or its range are taken from its message for a wrong value. */
function valueSchema(setting: Setting<unknown>): Schema {
  const message = refusal(setting, '?') ?? '';
  const choices = /^"\?" is not one of (.*)$/.exec(message)?.[1]?.split(', ');
  // YAML reads true and false as booleans.
  if (choices !== undefined)
    return { enum: [...choices, ...[true, false].filter((each) => choices.includes(String(each)))] };
  const [, least, most] = /^"\?" is not a number from (\d+) to (\d+)$/.exec(message) ?? [];
  if (least === undefined) return { type: [...SCALARS, 'array'], items: { type: SCALARS } };
  const words = ['', 'auto'].filter((word) => refusal(setting, word) === undefined);
  const pattern = `^(${['[0-9]+', ...words].join('|')})$`;
  return { type: ['integer', 'string'], minimum: Number(least), maximum: Number(most), pattern };
}

function property(flag: string, setting: Setting<unknown>): Schema {
  const { placeholder, help, fallback } = setting;
  const hasDefault = typeof fallback === 'string' && fallback !== '';
  // Completion reads the options of `weir agent` from title, description and enum.
  const title = `${flag} ${placeholder}`;
  return { title, description: help, ...(hasDefault && { default: fallback }), ...valueSchema(setting) };
}

export const SETTINGS_SCHEMA: Schema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  title: 'The settings of the weir agent',
  description: 'The file /etc/weir/weir.yaml. Run `weir help settings` for the details.',
  type: ['object', 'null'],
  properties: Object.fromEntries(
    Object.entries(SETTINGS).map(([name, setting]) => [
      settingFlag(name),
      property(settingFlag(name), setting),
    ]),
  ),
  additionalProperties: false,
};
