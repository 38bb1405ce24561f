/**
 * The folder of the presets that come with weir. A preset is a file that lists the destinations that a tool needs, so
 * that a user can allow them all by one name, as in `weir.egress=@npm`.
 */
import { installedPath } from '../../base/core/index.ts';

export const BUILT_IN_PRESETS = installedPath('policy/presets');
