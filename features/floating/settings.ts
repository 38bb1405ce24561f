/** The settings of floating addresses. */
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
