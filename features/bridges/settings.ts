/** Declares the setting that turns the rules on Docker's own bridges on or off. */
import { defineSettings, type HostConfig, oneOf, setting, type ValuesOf } from '../../base/feature/index.ts';

const BRIDGES = {
  bridges: setting(
    '<on|off|manual>',
    "whether rules hold on Docker's own bridges; manual leaves that to weir protect and weir bridges",
    'manual',
    oneOf('on', 'off', 'manual'),
  ),
};

export interface BridgesConfig extends HostConfig, ValuesOf<typeof BRIDGES> {}

export const bridgeSettings = defineSettings<BridgesConfig>({ "Docker's bridges": BRIDGES });
