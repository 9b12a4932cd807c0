// Finds the kinds of definitions that have nearly used up their room in the topology.

import { sumOf } from '../../../base/lists/sums.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import { DEFINITIONS_BYTES_MAX } from '../../../dynamo/protocol/messages/definition-limit.ts';
import { countRuleBytes } from '../../../parts/access/user.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import { type HealthCondition, NEAR_LIMIT_SHARE } from '../conditions/condition.ts';
import { countReaders, READERS_MAX } from '../feed/consumers.ts';
import { countDefinitionBytes } from '../search/index-definitions.ts';

type Definitions = Pick<PlacedTopology, 'consumers' | 'indexes' | 'libraries' | 'users'>;

export function findDefinitionLimits(topology: Definitions): HealthCondition[] {
  const { consumers = [], indexes = [], libraries = [], users = [] } = topology;
  const sizes = {
    'function libraries': sumOf(libraries, ({ length }) => length),
    'index definitions': countDefinitionBytes(indexes),
    users: countRuleBytes(users),
  };
  const advice = 'remove what is not needed, or further additions will be rejected';
  const conditions: HealthCondition[] = [];
  for (const [name, bytes] of Object.entries(sizes)) {
    if (bytes < NEAR_LIMIT_SHARE * DEFINITIONS_BYTES_MAX) continue;
    const limit = formatByteSize(DEFINITIONS_BYTES_MAX);
    const problem = `the ${name} take ${formatByteSize(bytes)} of at most ${limit}`;
    conditions.push({ kind: 'definition-limit', name, problem, advice });
  }
  const readers = countReaders(consumers);
  if (readers >= NEAR_LIMIT_SHARE * READERS_MAX) {
    const problem = `the change feed has ${readers} of at most ${READERS_MAX} consumers`;
    conditions.push({ kind: 'definition-limit', name: 'consumers', problem, advice });
  }
  return conditions;
}
