/** The form in which subsystems (subsystem.ts) and settings (settings.ts) are declared, and named as needs. */
import type { Subsystem } from '../core/index.ts';

/** `Provided` is what the subsystem gives to those that need it. */
export interface SubsystemDefinition<Provided = unknown> {
  name: string;
  needs: readonly SubsystemDefinition[];
  precedes?: readonly SubsystemDefinition[];
  open: (inputs: never) => (Subsystem & Provided) | Promise<Subsystem & Provided>;
}
