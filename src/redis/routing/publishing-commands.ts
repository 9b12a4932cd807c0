// Registers the commands that may publish as open, from before they can be committed until they
// have published (services/pubsub/open-commands.ts).

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { IssuedWrite, WriteOutcome } from '../../dynamo/protocol/request.ts';
import { writeBatched } from '../../dynamo/replication/fast-path/batched-requests.ts';
import { readCommands } from '../commands/command-list.ts';
import { commandOf, declaredKeys } from '../commands/run-commands.ts';
import { sha1Of } from '../commands/scripts/script-cache.ts';
import { predictChannels, type ScriptSource } from '../commands/scripts/script-channels.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { OpenCommand } from '../services/pubsub/open-commands.ts';
import {
  addTopic,
  addTopics,
  MESSAGE_TOPICS,
  NO_TOPICS,
  type Topics,
  topicOfChannel,
  topicOfPrefix,
} from '../services/pubsub/topics.ts';
import type { LeaderWork } from './leader-work.ts';
import type { PipelineSection } from './pipeline-section.ts';

/** Returns the topics on which a transaction is expected to publish. */
export function findExpectedTopics(call: ClientCall, work: LeaderWork): Topics {
  const { multi, script } = work;
  let topics = call.server.events.isOn ? findEventTopics(call, work) : NO_TOPICS;
  if (script !== undefined) return addTopics(topics, findScriptTopics(script.script, call.args));
  if (multi === undefined) return topics;
  for (const { args, command } of multi.localCommands) {
    const scope = command.traits.publishesTo;
    if (scope === undefined) continue;
    topics = addTopic(topics, topicOfChannel(scope, (args[1] as Buffer).toString('latin1')));
  }
  if (!multi.hasScripts) return topics;
  for (const args of readCommands(multi.commands.content)) {
    if (args.length > 0) topics = addTopics(topics, findQueuedScriptTopics(call, args));
  }
  return topics;
}

function findEventTopics(call: ClientCall, { multi, script }: LeaderWork): Topics {
  const { args, command, keyspace, server } = call;
  if ((multi ?? script)?.isReadOnly ?? !command.flags.includes('write')) return NO_TOPICS;
  const computesKeys = script !== undefined || multi?.hasScripts === true;
  const keys = computesKeys ? undefined : declaredKeys(server, multi?.commands.content ?? [args]);
  return server.events.findTopics(keyspace, keys);
}

function findScriptTopics(script: ScriptSource, args: readonly Buffer[]): Topics {
  let topics = NO_TOPICS;
  for (const { isComplete, isSharded, text } of predictChannels(script, args)) {
    const toTopic = isComplete ? topicOfChannel : topicOfPrefix;
    topics = addTopic(topics, toTopic(isSharded ? 'shardChannels' : 'channels', text));
  }
  return topics;
}

/** Returns the topics of a queued command if it runs a script. An unknown script may have any. */
function findQueuedScriptTopics({ server, store }: ClientCall, args: readonly Buffer[]): Topics {
  const { scriptSource } = commandOf(server, args).traits;
  if (scriptSource === undefined) return NO_TOPICS;
  const word = args[1] as Buffer;
  const { known, libraries } = server.scripts;
  const script =
    scriptSource === 'text'
      ? (known.find(sha1Of(word)) ?? { text: word, luaFrom: findLuaStart(word) })
      : scriptSource === 'sha'
        ? known.find(word.toString('latin1').toLowerCase())
        : libraries.findKnown(store.libraries, word.toString('latin1'))?.script;
  return script === undefined ? MESSAGE_TOPICS : findScriptTopics(script, args);
}

/** Returns the offset of the Lua code in a script, which may begin with a line of flags. */
function findLuaStart(text: Buffer): number {
  return text.toString('latin1', 0, 2) === '#!' ? Math.max(0, text.indexOf('\n')) : 0;
}

/**
 * Runs a write outside of a transaction. The caller must publish its events in the tick of the
 * outcome, or when `section` is released.
 */
export function writeWithEvents(
  { server: { events, publisher }, store }: Pick<ClientCall, 'server' | 'store'>,
  request: IssuedWrite,
  section?: PipelineSection,
): MaybePromise<WriteOutcome> {
  const outcome = writeBatched(store, request);
  const command: OpenCommand = {
    keyspace: request.keyspace,
    topics: events.findTopics(request.keyspace, [request.key]),
    computesKeys: false,
    isBlocked: false,
    listKeys: () => [request.key],
  };
  const close = () => publisher.openCommands.close(command);
  const finish = (kind?: WriteOutcome['kind']) => {
    if (kind === 'indeterminate') publisher.reportLoss(command.topics);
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
