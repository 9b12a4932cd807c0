// Registers the commands that may publish as open, from before they can be committed until they
// have published (services/pubsub/open-commands.ts).

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { WriteOutcome, WriteRequest } from '../../dynamo/protocol/request.ts';
import { writeBatched } from '../../dynamo/replication/fast-path/batched-requests.ts';
import { readCommands } from '../commands/command-list.ts';
import { commandOf } from '../commands/run-commands.ts';
import type { Script } from '../commands/scripts/script-cache.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { OpenCommand } from '../services/pubsub/open-commands.ts';
import { TOPIC } from '../services/pubsub/topics.ts';
import type { LeaderWork, QueuedWork } from './leader-work.ts';
import type { PipelineSection } from './pipeline-section.ts';

const PUBLISH = /publish/i;

/** Returns the topics on which a transaction is expected to publish. */
export function findExpectedTopics(call: ClientCall, { multi, script }: LeaderWork): number {
  const { command, server } = call;
  const isReadOnly = (multi ?? script)?.isReadOnly ?? !command.flags.includes('write');
  const hasMessages = multi
    ? hasQueuedMessages(call, multi)
    : script && mentionsPublish(script.script);
  return (
    (server.events.isOn && !isReadOnly ? TOPIC.events : 0) | (hasMessages ? TOPIC.messages : 0)
  );
}

function hasQueuedMessages(call: ClientCall, multi: QueuedWork): boolean {
  if (multi.hasMessages || !multi.hasScripts) return multi.hasMessages;
  for (const args of readCommands(multi.commands.content)) {
    if (args.length > 0 && isPublishingScript(call, args)) return true;
  }
  return false;
}

/** Whether the command runs a script that may publish. An unknown script is assumed to publish. */
function isPublishingScript({ server, store }: ClientCall, args: readonly Buffer[]): boolean {
  const { scriptSource } = commandOf(server, args).traits;
  if (scriptSource === undefined) return false;
  const { known, libraries } = server.scripts;
  const source = (args[1] as Buffer).toString('latin1');
  if (scriptSource === 'text') return PUBLISH.test(source);
  const script =
    scriptSource === 'sha'
      ? known.find(source.toLowerCase())
      : libraries.findKnown(store.libraries, source)?.script;
  return script === undefined || mentionsPublish(script);
}

function mentionsPublish(script: Script): boolean {
  return (script.mentionsPublish ??= PUBLISH.test(script.text.toString('latin1')));
}

/**
 * Runs a write outside of a transaction. The caller must publish its events in the tick of the
 * outcome, or when `section` is released.
 */
export function writeWithEvents(
  { server: { publisher }, store }: Pick<ClientCall, 'server' | 'store'>,
  request: WriteRequest,
  section?: PipelineSection,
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
    if (section?.isHeld) section.afterRelease(close);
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
