/**
 * The agent's side of `weir adopt`, the command that switches Compose projects from Docker's bridge driver to weir. The
 * command does the work itself, and uses the API routes here for two things. It stores which projects it has switched,
 * and which switches ("moves") are in progress, so that it can undo them (records.ts). And it lists the host's firewall
 * rules that name a bridge, because they stop matching when that bridge is gone.
 *
 * The agent also compares the records with what Docker runs, for the warnings of `weir status` (differences.ts).
 */
import { parseCidr, readSmallFile, type Routes } from '../../base/core/index.ts';
import { defineSubsystem, type Feature, storeSubsystem } from '../../base/feature/index.ts';
import { readChains } from '../../base/kernel/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import { driverName } from '../../driver/index.ts';
import { rulesForBridge } from '../../network/datapath/index.ts';
import { networksSubsystem } from '../../network/feature.ts';
import {
  bridgeDifferences,
  hashDifferences,
  moveDifferences,
  nameDifferences,
  ruleDifferences,
} from './differences.ts';
import { filtersBridge, innerRules } from './inner-rules.ts';
import { AdoptionRecords } from './records.ts';

export { innerRules };
export { requireNoStacks } from './removal.ts';

const adoptionSubsystem = defineSubsystem({
  name: 'adopted projects',
  needs: [storeSubsystem, networksSubsystem, dockerSubsystem],
  open: ({ config, store, dockerd, docker, files }) => {
    const records = new AdoptionRecords(store);
    const routes: Routes = {
      getAdoption: async () => ({
        dockerSocket: config.dockerSocket,
        driver: driverName(),
        bridgeDefaults: Object.keys(dockerd.current().networkOptions.get('bridge') ?? {}),
        projects: await records.projects(),
        moves: await records.moves(),
        rules: await records.rules(),
      }),
      changeAdoption: async (call) => {
        const change = call.body();
        await records.change(change);
        for (const { name: project, networks } of change.adopted ?? [])
          call.audit({ event: 'project.adopt', project, networks });
        for (const project of change.undone?.projects ?? []) call.audit({ event: 'project.undo', project });
        return {};
      },
      listInnerRules: ({ query: { bridge, subnet = [], exceptPort = [] } }) => {
        const filtered = subnet.map((each) => parseCidr(each)).filter(({ family }) => filtersBridge(family));
        return innerRules(bridge, filtered, exceptPort);
      },
      listBridgeRules: ({ query }) => {
        const chains = readChains();
        return (query.bridge ?? []).flatMap((bridge) => rulesForBridge(chains, bridge));
      },
    };
    const differences = async (signal: AbortSignal): Promise<string[]> => {
      const [moves, projects, rules] = await Promise.all([
        records.moves(),
        records.projects(),
        records.rules(),
      ]);
      // During a move, networks and containers are in between two states, so only the move is reported.
      if (moves.length > 0 || !docker.isWatching) return moveDifferences(moves);
      const networks = projects.length > 0 ? await docker.networks(signal) : [];
      return [
        ...bridgeDifferences(projects, networks),
        ...hashDifferences(projects, networks),
        ...(projects.length > 0 ? nameDifferences(projects, networks, files.running()) : []),
        ...(rules.length > 0 ? ruleDifferences(rules, files.running(), readSmallFile) : []),
      ];
    };
    return { routes, comparisons: [{ name: 'adopted projects', differences }] };
  },
});

export const adoptFeature: Feature = { subsystems: [adoptionSubsystem] };
