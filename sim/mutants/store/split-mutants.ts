// Mutants of the rules for network splits.

import type { Mutant } from '../mutant.ts';

export const SPLIT_MUTANTS: readonly Mutant[] = [
  {
    name: 'both sides of a split accept a conditional write',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: 'if (condition !== undefined && !keepsOthers) return false;',
    becomes: '',
  },
  {
    name: 'both sides of a split accept every edit',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: "change.name === 'add' || change.name === 'expiry'",
    becomes: 'true',
  },
  {
    name: 'both sides of a split return the previous value',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: 'if (returnPrevious && !replacesAnyType) return false;',
    becomes: '',
  },
  {
    name: 'a read quorum grants a lock beside the leader',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: "return majority(n);\n  return 'log';",
    becomes: 'return majority(n);\n  return majority(n);',
  },
  {
    name: 'both sides of an active-active keyspace grant a lock',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: 'if (condition !== undefined) return false;',
    becomes: '',
  },
  {
    name: 'a direct write releases or extends a lock',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: ' || !needsLog(latest)) return true;',
    becomes: ' || !latest.isCollection) return true;',
  },
  {
    name: 'a direct write overtakes an earlier command that needs the log',
    file: 'src/log/leader/direct/direct-batch.ts',
    text: 'if (this.hasReturned(proposal.queue)) return REFUSED;',
    becomes: '',
  },
  {
    name: 'a direct write trusts a copy that has missed a local write',
    file: 'src/dynamo/replication/direct/copy-checks.ts',
    text: ' && !this.#differing.has(index)',
    becomes: '',
  },
  {
    name: 'a direct expiry change is ordered by the present time',
    file: 'src/dynamo/replication/replica/write-builder.ts',
    text: 'yieldsToLeader ? this.#successorAuthor : author',
    becomes: 'author',
  },
  {
    name: 'RENAME writes its target although its source cannot be deleted',
    file: 'src/redis/commands/keys/separate-steps.ts',
    text: 'read.fallbacks.length === 0',
    becomes: 'true',
  },
  {
    name: 'a fallback that reaches R primaries completes a majority',
    file: 'src/dynamo/replication/register/split-rules.ts',
    text: 'return !reachesPrimaries ||',
    becomes: 'return true ||',
  },
  {
    name: 'the purge watermark of a fallback counts towards R',
    file: 'src/dynamo/replication/quorum/read-quorum.ts',
    text: 'version === undefined || version.siblings.length === 0',
    becomes: 'version === undefined',
  },
];
