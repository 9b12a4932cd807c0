// Mutants of the replicated log: at least one for each invariant in
// docs/internals/replicated-log.md.

import type { Mutant } from '../mutant.ts';

const CHECK = 'src/leader/check/check.ts';
const EXECUTOR = 'src/leader/leadership/executor.ts';
const FORWARDING = 'src/leader/routing/forwarding.ts';
const HAND_OVER = 'src/leader/log/hand-over.ts';
const READS = 'src/leader/execution/batch-reads.ts';
const STORE = 'src/leader/log/log-store.ts';
const BATCH = 'src/leader/execution/batch.ts';

const RAFT: readonly Mutant[] = [
  {
    name: 'a restart forgets the terms that were promised',
    file: STORE,
    text: 'const header = { term: v.varint(),',
    becomes: 'const header = { term: 0 * v.varint(),',
  },
  {
    name: 'a new disk is trusted once the members of an old topology have reported',
    file: 'src/leader/log/recovery.ts',
    text: ' && !view.isBehind',
    becomes: '',
  },
];

const EXECUTION: readonly Mutant[] = [
  {
    name: 'a leader ignores the newer values that its followers report',
    oracle: /^out of real-time order:/,
    isSerial: true,
    file: BATCH,
    text: 'reads.learn(checked.newer)',
    becomes: 'false',
    faultProfile: ['hasLossyNetwork', 'hasClogs'],
    nodes: 3,
  },
  {
    name: 'a leader does not have its reads checked',
    file: READS,
    text: 'if (!isTrusted || !this.isOwnWrite(record))',
    becomes: 'if (false)',
  },
  {
    name: 'a read does not ask whether its node still leads',
    file: BATCH,
    text: ' || this.#mustConfirmTerm(run)',
    becomes: '',
  },
  {
    name: 'a check ignores that a follower has promised a later term',
    file: CHECK,
    text: 'if (reply.term > term) {',
    becomes: 'if (false) {',
  },
  {
    name: 'a batch does not see the entries that are not applied yet',
    oracle: /^(not exactly once|not strictly serializable|torn)/,
    isSerial: true,
    file: READS,
    text: 'if (logged !== undefined) {',
    becomes: 'if (false) {',
  },
  {
    name: 'a read does not wait for the write that it shows',
    file: 'src/leader/leadership/logged-batches.ts',
    text: 'this.#batches = appendTo(this.#batches, {\n      position,',
    becomes: "this.#batches[marker ? 'push' : 'unshift']({ position: marker ? position : 0,",
  },
  {
    name: 'a logged write is ordered by the present time',
    file: 'src/leader/write-set/batch-keys.ts',
    text: 'order: hasOrder ? order : undefined,',
    becomes: 'order: undefined,',
  },
  {
    name: 'a conditional write loses to the version that its client has read',
    file: 'src/leader/write-set/batch-keys.ts',
    text: "isBehind ? 'blind' : ",
    becomes: '',
  },
  {
    name: 'a leader that cannot apply its entries goes on leading',
    file: 'src/leader/execution/disk-health.ts',
    text: 'isApplyStuck || ',
    becomes: '',
  },
  {
    name: 'a leader takes a copy that no replica can read for a missing key',
    file: BATCH,
    text: 'reads.hasUnreadable && !checked.hasTrustedMember',
    becomes: 'false',
  },
  {
    name: 'a leader does not notice that a read which it went on without hangs',
    file: 'src/leader/execution/disk-health.ts',
    text: 'slowReads.waitingSinceMs < limitMs || ',
    becomes: '',
  },
  {
    name: 'a leader whose disk hangs goes on leading',
    file: EXECUTOR,
    text: 'const work = findHungWork(this.leader, this.#batch);',
    becomes: 'const work = undefined;',
  },
  {
    name: 'a leader writes below the timestamps that it finds in its data',
    file: READS,
    text: 'latestOf(object)?.time ?? 0',
    becomes: '0',
  },
  {
    name: 'an expiry that a client has seen is not logged',
    file: 'src/leader/write-set/batch-keys.ts',
    text: 'if (latest.dot.actor === LOG && (isAlive || latest.isTombstone)) return object;',
    becomes: 'if (latest.dot.actor === LOG) return object;',
  },
  {
    name: 'a command that may have been executed is sent again',
    file: FORWARDING,
    text: 'if (wasSent) proposal.abandon();',
    becomes: 'if (false) proposal.abandon();',
  },
  {
    name: 'a lost log prevents elections although no other member remains',
    file: 'src/raft/trust.ts',
    text: 'needsAll ? { ...log, lost: 0 } : log',
    becomes: 'log',
  },
  {
    name: 'a node with an outdated topology gets votes',
    file: 'src/node/transport/topology-checks.ts',
    text: "if (isFarBehind && request.kind === 'log-vote') return OTHER_TOPOLOGY;",
    becomes: '',
  },
  {
    name: 'a primary writes directly without asking its fallback for a majority',
    file: 'src/replication/coordinator/coordinator.ts',
    text: 'if (fallback === undefined || !mayOffer) return',
    becomes: 'if (true) return',
  },
  {
    name: 'a command overtakes a refused command of its connection',
    file: 'src/leader/execution/batch-admission.ts',
    text: '!queue.isBehindRefusal(proposal) &&',
    becomes: '',
  },
];

const SURROUNDINGS: readonly Mutant[] = [
  {
    name: 'a purge watermark covers positions that are only logged',
    file: 'src/leader/replicated-log.ts',
    text: 'return this.#groups.ofSlot(keyspace, slot).raft.applied;',
    becomes:
      'const g = this.#groups.ofSlot(keyspace, slot);\n' +
      'return g.log.entries.at(-1)?.position ?? g.raft.applied;',
  },
  {
    name: 'a keyspace without a log may elect a leader during a flush',
    file: 'src/leader/replicated-log.ts',
    text: 'this.#leaders.hold(keyspace, FLUSH_HOLD_MS);',
    becomes: 'if (term > 0) this.#leaders.hold(keyspace, FLUSH_HOLD_MS);',
  },
  {
    name: 'a flush does not cover logged writes',
    file: 'src/keyspace/flush/flush-keyspace.ts',
    text: 'if (term === 0) return EMPTY_VECTOR;',
    becomes: 'if (term !== undefined) return EMPTY_VECTOR;',
  },
  {
    name: 'logged writes do not reach the other side of a migration',
    file: HAND_OVER,
    text: 'if (parts.size === 0) return true;',
    becomes: 'if (parts.size >= 0) return true;',
  },
  {
    name: 'a group stops while the other side of a migration is unreachable',
    file: 'src/leader/log/leader-log.ts',
    text: 'this.#repeatFailedCopies();',
    becomes: '{}',
  },
  {
    name: 'objects that the other side of a migration lacks are trimmed from the log',
    file: 'src/leader/log/pending-copies.ts',
    text: 'taken.map(({ entry }) => entry.items)',
    becomes: '[]',
  },
  {
    name: 'a barrier does not wait for objects that were logged again',
    file: 'src/leader/leadership/logged-batches.ts',
    text: 'log.copies.isCopiedUpTo(position)',
    becomes: 'true',
  },
  {
    name: 'a slot accepts writes although its other side stores nothing',
    file: 'src/leader/execution/batch-run.ts',
    text: 'if (copies.isEmpty) return result;',
    becomes: 'if (copies) return result;',
  },
  {
    name: 'a slot that is being rebuilt fails the commands of other slots',
    file: EXECUTOR,
    text: "if (end === 'untrusted' && proposals.length === 1) proposals[0]?.finish(UNTRUSTED);",
    becomes: "if (end === 'untrusted') for (const each of proposals) each.finish(UNTRUSTED);",
  },
  {
    name: 'a group executes in a new slot before the former group has stopped',
    file: HAND_OVER,
    text: 'if (former === undefined) return 0;',
    becomes: 'if (former !== null) return 0;',
  },
  {
    name: 'a migration does not wait for unsettled entries',
    file: HAND_OVER,
    text: 'return !(await Promise.all(passing)).includes(false);',
    becomes: 'return true;',
  },
  {
    name: 'a group that has gained slots stays in an earlier term than their former group',
    file: HAND_OVER,
    text: 'epoch, above: endOfTerm(above) }',
    becomes: 'epoch, above: 0 }',
  },
  {
    name: 'an unfinished transaction of the previous release is ignored',
    file: 'src/leader/maintenance/old-intents.ts',
    text: 'if (intent === undefined) return;',
    becomes: 'if (true) return;',
  },
  {
    name: 'a command runs before the intent of its slot is finished',
    file: 'src/leader/execution/batch-admission.ts',
    text: '!context.intents.isPending(group.id.keyspace, slot) && ',
    becomes: '',
  },
  {
    name: 'a voter keeps its intents from the candidate',
    file: 'src/node/intent-upgrade.ts',
    text: 'if (slots === undefined) return undefined;',
    becomes: 'if (true) return undefined;',
  },
  {
    name: 'a slot migrates with an unfinished intent',
    file: 'src/node/assembly/components.ts',
    text: 'this.intents.isFinished && ',
    becomes: '',
  },
  {
    name: 'WAIT counts a member that has skipped the write',
    file: 'src/leader/routing/copy-count.ts',
    text: ' || reply.skipped > entries.previous',
    becomes: '',
  },
  {
    name: 'the terms of the previous release are forgotten',
    file: STORE,
    text: 'if (kind === SLOT_TERM) this.raiseFence(readKeyspace(k), v.varint());',
    becomes: 'if (kind === SLOT_TERM) return;',
  },
];

export const LOG_MUTANTS: readonly Mutant[] = [...RAFT, ...EXECUTION, ...SURROUNDINGS];
