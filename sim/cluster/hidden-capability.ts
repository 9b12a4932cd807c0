// Lets simulated nodes pass for an earlier release, by removing a capability from their frames.

import { ByteReader } from '../../src/base/bytes.ts';
import { CAPABILITIES, type Capability } from '../../src/protocol/wire/capabilities.ts';
import { readHeader } from '../../src/protocol/wire/wire.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** Applies to the nodes that are in `names` when they send a frame. */
export function hideCapability(
  world: SimWorld,
  capability: Capability,
  names: ReadonlySet<string>,
) {
  const bit = CAPABILITIES[capability];
  world.network.onFrame = (from, _to, frame) => {
    if (!names.has(from)) return;
    const { bits } = readHeader(new ByteReader(frame)).capabilities;
    frame[frame.indexOf(bits) + (bit >> 3)]! &= ~(1 << (bit & 7));
  };
}
