/** Connects the rules on Docker's own bridges to the agent. */
import { describeError, type Routes } from '../../base/core/index.ts';
import { defineSubsystem, type Feature, storeSubsystem } from '../../base/feature/index.ts';
import { dockerPluginSubsystem, dockerSubsystem } from '../../driver/feature.ts';
import { type BridgePort, BridgePorts } from '../../network/datapath/index.ts';
import { BRIDGED_PREFIX } from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  networksSubsystem,
  runtimeSubsystem,
  trafficSubsystem,
} from '../../network/feature.ts';
import { dockerDnsSubsystem } from '../names/feature.ts';
import { Bridges } from './bridges.ts';
import { CHOICE_FILE, releaseBridges } from './choice.ts';
import { type BridgesConfig, bridgeSettings } from './settings.ts';

/** Deletes the records of the containers that have ended while no agent ran, before the endpoints are restored. */
const recordsSubsystem = defineSubsystem({
  name: "records of Docker's bridges",
  needs: [storeSubsystem, datapathSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ store, datapath }) => ({
    restore: async () => {
      const ports = new BridgePorts(datapath);
      const ended = (await store.list(BRIDGED_PREFIX)).filter(({ value }) => {
        const { port, state } = value as { port: BridgePort; state: string };
        return state !== 'joined' || !ports.exists(port);
      });
      await Promise.allSettled(ended.map(({ key }) => store.delete(key)));
    },
  }),
});

/** Provides `bridges`. It does not wait for the point from which containers can start, so the API can need it. */
export const bridgesSubsystem = defineSubsystem({
  name: "Docker's bridges",
  needs: [
    bridgeSettings,
    recordsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    trafficSubsystem,
    endpointsSubsystem,
    dockerDnsSubsystem,
  ],
  open: (inputs) => {
    const bridges = new Bridges({ ...inputs, log: inputs.log.child('driver') });
    const routes: Routes = {
      getBridges: () => bridges.view(),
      setBridges: async (call) => {
        const [{ on }, wasOn] = [call.body(), bridges.isOn];
        await bridges.turn(on);
        if (on !== wasOn) call.audit({ event: 'bridges.turn', on });
        return bridges.view();
      },
    };
    return { bridges, routes, status: { bridges: () => bridges.status() } };
  },
});

/** Connects containers from the same point on as the driver. A failure does not keep the agent from starting. */
const startSubsystem = defineSubsystem({
  name: "containers on Docker's bridges",
  needs: [bridgesSubsystem, dockerPluginSubsystem],
  open: ({ bridges, log, supervisor }) => ({
    serve: () =>
      bridges.resume().catch((error: unknown) => {
        const name = "apply the rules on Docker's bridges";
        log.error(`cannot ${name}`, { reason: describeError(error) });
        supervisor.start({ name, isVital: true, run: () => bridges.resume() });
      }),
    close: () => bridges.close(),
  }),
});

export const bridgesFeature: Feature<BridgesConfig> = {
  subsystems: [bridgesSubsystem, startSubsystem],
  cleanUp: async () => (releaseBridges() ? ["programs and gate on Docker's bridges removed"] : []),
  stateFiles: [CHOICE_FILE],
};
