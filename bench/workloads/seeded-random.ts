// Reproducible random numbers, so that every system and every run gets the same key choices.

import { SimRandom } from '../../sim/world/sim-random.ts';
import type { Random } from './distributions.ts';

export function seededRandom(seed: string): Random {
  const random = new SimRandom(seed);
  return () => random.u32() / 2 ** 32;
}
