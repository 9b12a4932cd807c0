// Bugs that the product once had, each found by one seed among hundreds. Any change to the wire
// protocol changes what a seed does, so a directed test replaces the seed. CI uses these mutants to
// check that each test still detects its bug (mutants.long.test.ts).

import type { Mutant } from '../mutant.ts';

const CORRUPTION_REPAIR = 'src/replication/repair/corruption-repair.ts';

export const REGRESSION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a rollout evicts a pod while a pod of another zone is not ready',
    file: 'deploy/helm/kvorum/files/rollout-step.mjs',
    text: '(member) => unready.every((other) => other === member)',
    becomes: '() => true',
  },
  {
    name: 'an unknown AWS profile selects the default endpoint',
    file: 'src/admin/s3/aws-profile.ts',
    text: 'variable !== undefined && inConfigFile === undefined',
    becomes: 'false',
  },
  {
    name: 'a derived write is ordered by its own time',
    file: 'src/causality/successor.ts',
    text: "write.origin = order === 'derived' ? derived :",
    becomes: 'write.origin = false ? derived :',
  },
  {
    name: 'a request that arrives twice is carried out twice',
    file: 'src/node/transport/request-deduplicator.ts',
    text: 'if (this.#later.has(name) || this.#earlier.has(name)) return false;',
    becomes: '',
  },
  {
    name: 'a log that is poisoned while it closes reports success',
    file: 'src/storage/log/commit-log.ts',
    text: "const isLost = this.#queue.length > 0 || hasCode(this.#rejection, 'LOG_POISONED');",
    becomes: "const isLost = this.#queue.length > 0 || before === 'poisoned';",
  },
  {
    name: 'a damaged slot never heals if other replicas have newer versions of its keys',
    file: 'src/replication/repair/restorable-slot.ts',
    text: 'return await pushSlot(context, at, members);',
    becomes: 'return undefined;',
  },
  {
    name: 'an older version or a purged key shows through a lost table',
    file: 'src/replication/repair/slot-survey.ts',
    text: 'if (!this.#confirm(entry, witness)) rejected.add(nameOf(entry));',
    becomes: '',
  },
  {
    name: 'a repair after a crash trusts the digests of a half repaired table',
    file: 'src/storage/scrub/damaged-files.ts',
    text: 'tables.suspectsAtStart.has(number)',
    becomes: 'false',
  },
  {
    name: 'a slot counts as rebuilt although its record was refused',
    file: 'src/replication/replica/recovery/rebuild-state.ts',
    text: '      progress.byMember.set(member, missing);\n      progress.slots = before;\n',
    becomes: '',
  },
  {
    name: 'a flush drops later writes if another flush begins while it waits for the disk',
    file: 'src/replication/replica/written-slots.ts',
    text: 'for (const record of this.#records) record.note(',
    becomes: 'for (const record of [...this.#records].slice(0, 1)) record.note(',
  },
  {
    name: 'a hint that a start cannot read is taken for absent',
    file: 'src/replication/replica/hint-store.ts',
    text: 'this.#uncounted = unreadable;',
    becomes: '',
  },
  {
    name: 'a read accepts a copy that is older than the version that its node reported',
    file: 'src/replication/quorum/quorum-reader.ts',
    text: 'if (!fetched || !task.quorum.coversReportedVersion(member, fetched)) {',
    becomes: 'if (!fetched) {',
  },
  {
    name: 'a replica that is being rebuilt still counts after another answer is lost',
    file: 'src/replication/quorum/read-quorum.ts',
    text: '[...this.#rebuilding, ...this.#trusted].filter(',
    becomes: 'this.#rebuilding.filter(',
  },
  {
    name: 'no voter finishes a decision whose proposer has crashed',
    file: 'src/node/control/decisions/controller.ts',
    text: 'if (alive.length >= quorumOf(voters)) await this.#propose(next, DECISION_TIMEOUT_MS);',
    becomes: '',
  },
  {
    name: 'a cancelled replacement that is requested again removes a member',
    file: 'src/topology/steps.ts',
    text: 'isMember ? grown : withChangedMember(',
    becomes: 'withChangedMember(',
  },
  {
    name: 'a hint stays for ever if its recipients have concurrent contexts',
    file: 'src/replication/replica/hinted-copies.ts',
    text: 'contexts.every((context) => descends(context, own))',
    becomes: `contexts.every((a) => descends(a, own) &&
      contexts.every((b) => descends(a, b) || descends(b, a)))`,
  },
  {
    name: 'a watermark that is unreadable when its slot is dropped comes back',
    file: 'src/replication/replica/purge-watermarks.ts',
    text: 'if (!isKnown && !this.#unreadable.has(slot)) return;',
    becomes: 'if (!isKnown) return;',
  },
  {
    name: 'a node flushes a keyspace without the members that it does not know yet',
    file: 'src/node/transport/topology-checks.ts',
    text: "if (request.kind === 'begin-flush' && epoch < map.epoch) return OTHER_TOPOLOGY;",
    becomes: '',
  },
  {
    name: 'a node forgets a purged delete when it drops the empty slot for damage',
    file: CORRUPTION_REPAIR,
    text: "if (how === 'giveUp' || !isEmpty) watermarks.lower(",
    becomes: 'watermarks.lower(',
  },
  {
    name: 'forwarded writes are timed by wall clocks',
    file: 'src/node/transport/late-writes.ts',
    text: 'this.#dependencies.clock.monotonicMs()',
    becomes: 'this.#dependencies.clock.wallMs()',
  },
  {
    name: 'another primary decides what a busy leader has refused',
    file: 'src/replication/quorum/retry-rules.ts',
    text: "return response.code !== 'OVERLOADED';",
    becomes: 'return true;',
  },
];
