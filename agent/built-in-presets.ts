/** The folder of the presets that come with weir. This file is as deep in dist/ as the bundle is. */
import { fileURLToPath } from 'node:url';

export const BUILT_IN_PRESETS = fileURLToPath(new URL('../../policy/presets', import.meta.url));
