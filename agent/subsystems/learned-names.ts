/** The addresses that allowed DNS names have resolved to. */
import { join } from 'node:path';
import { openLearnedNames } from '../../features/names/index.ts';
import { NAMES_FILE } from '../config/config.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';

export const learnedNamesSubsystem = defineSubsystem({
  name: 'DNS names',
  needs: [datapathSubsystem],
  open: ({ config, log, supervisor, datapath }) =>
    openLearnedNames({ datapath, supervisor, path: join(config.runDir, NAMES_FILE), log: log.child('dns') }),
});
