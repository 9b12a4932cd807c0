// Mutants of the Redis server. Mutants with an `oracle` are the canaries of the workloads in
// sim/runs/redis-run.ts.

import type { Mutant } from '../mutant.ts';

const LEADER = 'src/commands/transactions/transaction-runner.ts';
const ATOMIC = 'src/routing/leader-call.ts';
const PUBSUB = 'src/server/resp/commands/pubsub-commands.ts';
const LEASES = 'src/services/pubsub/subscription-leases.ts';
const REMOTE = 'src/services/pubsub/remote-subscribers.ts';
const NEWS = 'src/services/tracking/write-notifier.ts';
const TRACKING = 'src/services/tracking/tracking.ts';
const REDIRECTS = 'src/server/resp/connection/redirects.ts';
const SETTINGS = 'src/services/settings/shared-settings.ts';

const MUTANTS: readonly Mutant[] = [
  {
    name: 'EXEC ignores that a watched key has changed',
    oracle: /^not exactly once:/,
    file: LEADER,
    text: 'if (hasChanged) throw CHANGED;',
    becomes: '',
  },
  {
    name: 'a slow script on a busy key never gets the leader',
    file: ATOMIC,
    text: 'if (this.#declineCount > 0) this.#message.flags |= FLAG.mayWait;',
    becomes: '',
  },
  {
    name: 'a pipelined command overtakes the commands of another replica group',
    file: 'src/leader/routing/router.ts',
    text: ' && !isOneGroup && !areOrderedByKey',
    becomes: ' && false',
  },
  {
    name: 'a blocked client keeps waiting after its user has lost the key',
    file: 'src/server/resp/resp-server.ts',
    text: 'this.blockedClients.cancelDenied();',
    becomes: '',
  },
  {
    name: 'a change of the users is acknowledged before the denied waiters are cancelled',
    file: 'src/auth/access-control.ts',
    text: 'await this.awaitEnforcement();\n    return outcome;',
    becomes: 'return outcome;',
  },
  {
    name: 'a transaction goes on after a failure that Redis does not have',
    file: 'src/commands/run-commands.ts',
    text: 'if (hasErrorCode(reply) && !isScript(command)) throw new TransactionAborted(reply);',
    becomes: '',
  },
  {
    name: 'a script keeps its writes after a change that only Redis could make',
    file: 'src/commands/scripts/script-commands.ts',
    text: 'if (hasErrorCode(reply) && !isOutOfMemory) throw new ScriptAborted(reply);',
    becomes: '',
  },
  {
    name: 'a command with keys overtakes a local command that it depends on',
    file: 'src/sessions/open-transaction.ts',
    text: 'if (!affects(command, args)) continue;',
    becomes: 'continue;',
  },
  {
    name: 'two transactions flush an empty keyspace at the same time',
    file: 'src/routing/transaction-listings.ts',
    text: 'await execution.load([FLUSH_LOCK]);',
    becomes: '',
  },
  {
    name: 'a flush in a transaction lists the keys while an earlier command is being checked',
    file: 'src/routing/transaction-listings.ts',
    text: 'await execution.awaitRunningCommands();',
    becomes: '',
  },
  {
    name: 'a flush in a transaction lists the keys only once',
    file: 'src/routing/transaction-listings.ts',
    text: 'await deleteKeys(call, found, locked);',
    becomes: 'await deleteKeys(call, found, locked); return OK;',
  },
  {
    name: 'the commands behind a declined script overtake it',
    file: 'src/leader/proposals/client-queue.ts',
    text: ' || this.#isBehindDecline(proposal)',
    becomes: '',
  },
  {
    name: 'a plain command does not wait for an open script',
    file: 'src/server/resp/connection/command-order.ts',
    text: "return claim === 'ordered' || onAnyKey === 0;",
    becomes: 'return true;',
  },
  {
    name: 'a transaction undoes its first write',
    oracle: /^torn:/,
    file: 'src/commands/run-commands.ts',
    text: 'const reply = runQueued(runLoaded, call, scope.replySize);',
    becomes:
      'if (this.#replies.length === 3) scope.keys.onLeader().undo();\n' +
      'const reply = runQueued(runLoaded, call, scope.replySize);',
  },
  {
    name: 'a script publishes its messages at once and again after the commit',
    oracle: /^published too early:/,
    file: 'src/routing/script-server-commands.ts',
    text: "journal.add(['message', call.args]);",
    becomes: `command.run?.({ ...call, command, server, session, store }),
      journal.add(['message', call.args]);`,
  },
  {
    name: 'a script publishes its messages before its writes are committed',
    file: 'src/routing/script-server-commands.ts',
    text: "journal.add(['message', call.args]);",
    becomes: 'command.run?.({ ...call, command, server, session, store });',
  },
  {
    name: 'a message reaches the subscribers of its own node twice',
    oracle: /^delivered twice:/,
    file: PUBSUB,
    text: 'const local = server.channels.publish(scope, channel, message);',
    becomes:
      'server.channels.publish(scope, channel, message); const local = ' +
      'server.channels.publish(scope, channel, message);',
  },
  {
    name: 'some messages reach the subscribers of their own node late',
    oracle: /^out of order:/,
    file: PUBSUB,
    text: 'const local = server.channels.publish(scope, channel, message);',
    becomes:
      'const kept = [channel, message].map((each) => Buffer.from(each));\n' +
      '      server.clock.after(server.random.u32() % 3, () => ' +
      'server.channels.publish(scope, ...kept));\n' +
      '      const local = 1;',
  },
  {
    name: 'SUBSCRIBE replies before the leases are revoked',
    file: PUBSUB,
    text: 'server.subscriptionLeases.whenAnnounced()?.then(() => reply) ?? reply',
    becomes: 'reply',
  },
  {
    name: 'a lease on subscriptions counts as revoked without a response',
    file: LEASES,
    text: 'await sleep(this.#clock, RETRY_MS);',
    becomes: 'return;',
  },
  {
    name: 'a lease on subscriptions never expires',
    file: REMOTE,
    text: 'nowMs < lease.untilMs',
    becomes: '0 < lease.untilMs',
  },
  {
    name: 'a restarted node ignores the leases of its previous run',
    file: LEASES,
    text: 'this.#startRevocation({ node, untilMs });',
    becomes: ';',
  },
  {
    name: 'a lease on subscriptions survives a revocation that overtakes it',
    file: REMOTE,
    text: 'if (lease.revocations !== revocations) return;',
    becomes: '',
  },
  {
    name: 'a refused write has its keyspace event',
    oracle: /^false event:/,
    file: 'src/commands/access/key-access.ts',
    text: "if (outcome.kind !== 'ok') return;",
    becomes: "if (outcome.kind !== 'ok') return this.publish('set', key);",
  },
  {
    name: 'keyspace events stay on the node of the writer',
    oracle: /^not delivered:/,
    file: 'src/services/pubsub/keyspace-events.ts',
    text: 'this.#remoteSubscribers.route(this.#pending)',
    becomes: '[]',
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
    name: 'BCAST reports a write only for the first replica that has it',
    file: TRACKING,
    text: 'const names = new Set(unknown.map(({ name }) => name));',
    becomes:
      'for (const { name, write } of unknown) this.#recordKnownWrite(tracking, name, write);' +
      'const names = new Set(unknown.map(({ name }) => name));',
  },
  {
    name: 'a transaction commits although its reply is too large',
    file: 'src/commands/run-commands.ts',
    text: ' || thrown instanceof ReplyTooLarge) throw thrown;',
    becomes: ') throw thrown; if (thrown instanceof ReplyTooLarge) return null;',
  },
  {
    name: 'the large replies of a pipeline are produced together',
    file: LEADER,
    text: 'fitsTimes(1 + laterCommandCount)',
    becomes: 'fitsTimes(1)',
  },
  {
    name: 'caches are not reset when changes may have been missed',
    file: NEWS,
    text: '  #miss(): void {\n    if (this.#isReading)',
    becomes: '  #miss(): void {\n    if (false)',
  },
  {
    name: 'a node that restarts does not learn what CONFIG SET has changed',
    file: SETTINGS,
    text: '          this.#mergeAll(response);\n',
    becomes: '',
  },
  {
    name: 'two scripts of a batch see the same microsecond',
    file: 'src/host/distinct-times.ts',
    text: 'Math.max(nowUs, returnedUs + 1)',
    becomes: 'nowUs',
  },
  {
    name: 'all nodes count client ids from 1',
    file: 'src/server/resp/resp-server.ts',
    text: 'firstClientId(options.random);',
    becomes: '1;',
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
  {
    name: 'the first read of a pipeline is redirected as a lone command',
    file: 'src/server/resp/connection/connection.ts',
    text: 'this.#redirectGate.release();',
    becomes: '',
  },
];

export const REDIS_MUTANTS: readonly Mutant[] = MUTANTS.map((each) => ({ ...each, isRedis: true }));
