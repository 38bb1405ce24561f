/** The folder of the presets that come with weir. */
import { installedPath } from '../../base/core/index.ts';

export const BUILT_IN_PRESETS = installedPath('policy/presets');
