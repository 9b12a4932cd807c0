// Registers the commands that may publish as open, from before they can be committed until they
// have published (services/pubsub/open-commands.ts).

import type { MaybePromise } from '../base/maybe-promise.ts';
import type { Script } from '../commands/scripts/script-cache.ts';
import { type WriteOutcome, type WriteRequest, writeBatched } from '../node/store.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { OpenCommand } from '../services/pubsub/open-commands.ts';
import { TOPIC } from '../services/pubsub/topics.ts';
import type { LeaderWork } from './leader-work.ts';
import type { Segment } from './segment.ts';

/** Returns the topics on which a transaction is expected to publish. */
export function findExpectedTopics({ command, server }: ClientCall, work: LeaderWork): number {
  const { multi, script } = work;
  const isReadOnly = (multi ?? script)?.isReadOnly ?? !command.flags.includes('write');
  const hasMessages = script === undefined ? multi?.hasMessages : mentionsPublish(script.script);
  return (
    (server.events.isOn && !isReadOnly ? TOPIC.events : 0) | (hasMessages ? TOPIC.messages : 0)
  );
}

function mentionsPublish(script: Script): boolean {
  return (script.mentionsPublish ??= /publish/i.test(script.text.toString('latin1')));
}

/**
 * Runs a write outside of a transaction. The caller must publish its events in the tick of the
 * outcome, or when `segment` is released.
 */
export function writeWithEvents(
  { server: { publisher }, store }: Pick<ClientCall, 'server' | 'store'>,
  request: WriteRequest,
  segment?: Segment,
): MaybePromise<WriteOutcome> {
  const outcome = writeBatched(store, request);
  const command: OpenCommand = {
    keyspace: request.keyspace,
    topics: TOPIC.events,
    computesKeys: false,
    isBlocked: false,
    listKeys: () => [request.key],
  };
  const close = () => publisher.openCommands.close(command);
  const finish = (kind?: WriteOutcome['kind']) => {
    if (kind === 'indeterminate') publisher.reportLoss(TOPIC.events);
    if (segment?.isHeld) segment.afterRelease(close);
    else close();
  };
  publisher.openCommands.open(command);
  if (outcome instanceof Promise) {
    outcome.then(
      ({ kind }) => finish(kind),
      () => finish(),
    );
  } else finish(outcome.kind);
  return outcome;
}
