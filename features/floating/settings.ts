/**
 * The agent's settings for floating addresses, the IP addresses of services that move to another host when one fails.
 * Ranges of `weir floating add --announce hook` need the program that `floating-hook` names.
 */
import { defineSettings, directory, optional, setting, type ValuesOf } from '../../base/feature/index.ts';

const FLOATING = {
  floatingHook: setting(
    '<path>',
    'program that moves a floating address in a cloud',
    '',
    optional(directory),
  ),
};

export interface FloatingConfig extends ValuesOf<typeof FLOATING> {}

export const floatingSettings = defineSettings<FloatingConfig>({ 'Floating addresses': FLOATING });
