// Mutants of the Redis server. Mutants with an `oracle` are the canaries of the workloads in
// sim/runs/redis-run.ts.

import type { Mutant } from '../mutant.ts';

const LEADER = 'src/redis/commands/transactions/transaction-runner.ts';
const PUBLISHER = 'src/redis/services/pubsub/publisher.ts';
const NEWS = 'src/redis/services/tracking/write-notifier.ts';
const TRACKING = 'src/redis/services/tracking/tracking.ts';
const REDIRECTS = 'src/server/resp/connection/redirects.ts';

const MUTANTS: readonly Mutant[] = [
  {
    name: 'EXEC ignores that a watched key has changed',
    oracle: /^not exactly once:/,
    file: LEADER,
    text: 'if (hasChanged) throw CHANGED;',
    becomes: '',
  },
  {
    name: 'a pipelined command overtakes the commands of another replica group',
    file: 'src/log/leader/routing/router.ts',
    text: ' && !isOneGroup && !areOrderedByKey',
    becomes: ' && false',
  },
  {
    name: 'the commands behind a declined script overtake it',
    file: 'src/log/leader/proposals/client-queue.ts',
    text: ' || this.#isBehindDecline(proposal)',
    becomes: '',
  },
  {
    name: 'a transaction undoes its first write',
    oracle: /^torn:/,
    file: 'src/redis/commands/run-commands.ts',
    text: 'const reply = runQueued(runLoaded, call, scope.replySize);',
    becomes:
      'if (this.#replies.length === 3) scope.keys.onLeader().undo();\n' +
      'const reply = runQueued(runLoaded, call, scope.replySize);',
  },
  {
    name: 'a script publishes its messages at once and again after the commit',
    oracle: /^published too early:/,
    file: 'src/redis/routing/script-server-commands.ts',
    text: "journal.add(['message', call.args]);",
    becomes: `command.run?.({ ...call, command, server, session, store }),
      journal.add(['message', call.args]);`,
  },
  {
    name: 'a message reaches the subscribers of its own node twice',
    oracle: /^delivered twice:/,
    file: PUBLISHER,
    text: 'let total = this.#addLocal(publication);',
    becomes: 'this.#addLocal(publication); let total = this.#addLocal(publication);',
  },
  {
    name: 'some messages reach the subscribers of their own node late',
    oracle: /^out of order:/,
    file: PUBLISHER,
    text: 'let total = this.#addLocal(publication);',
    becomes: `const channel = Buffer.from(message.channel);
      const kept = { ...message, channel, text: Buffer.from(message.text) };
      const late = { ...publication, message: kept };
      this.#clock.after(2 * (kept.text.at(-1) % 2), () => this.inbox.addLocal(late));
      let total = 1;`,
  },
  {
    name: 'a refused write has its keyspace event',
    oracle: /^false event:/,
    file: 'src/redis/commands/access/key-access.ts',
    text: "if (outcome.kind !== 'ok') return;",
    becomes: "if (outcome.kind !== 'ok') return this.publish('set', key);",
  },
  {
    name: 'keyspace events stay on the node of the writer',
    oracle: /^not delivered:/,
    file: PUBLISHER,
    text: 'for (const node of nodes) this.#addRemote(node, publication);',
    becomes: '',
  },
  {
    name: 'BCAST does not ask for the keys that expire',
    oracle: /^stale cache:/,
    file: TRACKING,
    text: 'this.news.start(this.#broadcast.size > 0)',
    becomes: 'this.news.start(false)',
  },
  {
    name: 'caches are reset twice a second',
    oracle: /^useless cache:/,
    file: NEWS,
    text: 'const FULL_INVALIDATION_INTERVAL_MS = 10_000;',
    becomes: 'const FULL_INVALIDATION_INTERVAL_MS = 0;',
  },
  {
    name: 'only the first command of a slot is redirected',
    file: REDIRECTS,
    text: 'redirect.firstHash ??= hashCommand(args);',
    becomes: 'this.#open.delete(slot);',
  },
  {
    name: 'a redirect ends at the next pause of its connection',
    file: REDIRECTS,
    text: 'if (nowMs - openedMs < openMs) return;',
    becomes: '',
  },
  {
    name: 'a command on several slots overtakes a redirect',
    file: REDIRECTS,
    text: 'return this.#checkSeveralSlots(keys);',
    becomes: 'return undefined;',
  },
  {
    name: 'the fast path overtakes a redirect',
    file: REDIRECTS,
    text: 'if (this.#open.has(slot)) return false;',
    becomes: '',
  },
];

export const REDIS_MUTANTS: readonly Mutant[] = MUTANTS.map((each) => ({ ...each, isRedis: true }));
