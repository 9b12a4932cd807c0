// Registers the commands that may publish as open, from before they can be committed until they
// have published (services/pubsub/open-commands.ts).

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { IssuedWrite, WriteOutcome } from '../../dynamo/protocol/request.ts';
import { writeBatched } from '../../dynamo/replication/fast-path/batched-requests.ts';
import type { KeyInKeyspace } from '../commands/call.ts';
import { readCommands } from '../commands/command-list.ts';
import { commandOf, declaredKeys } from '../commands/run-commands.ts';
import { isLongText, type Script, scriptOf } from '../commands/scripts/script-cache.ts';
import { predictChannels } from '../commands/scripts/script-channels.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { OpenCommand } from '../services/pubsub/open-commands.ts';
import {
  ALL_TOPICS,
  addTopic,
  addTopics,
  NO_TOPICS,
  type Topics,
  topicOfChannel,
  topicsOfPrefix,
} from '../services/pubsub/topics.ts';
import type { LeaderWork } from './leader-work.ts';
import type { PipelineSection } from './pipeline-section.ts';

/** Returns the topics on which a transaction is expected to publish. */
export function findExpectedTopics(call: ClientCall, work: LeaderWork): Topics {
  const { multi, script } = work;
  let topics = call.server.events.isOn ? findEventTopics(call, work) : NO_TOPICS;
  if (script !== undefined) {
    // The library of a function may have been replaced since the call was resolved.
    const source = script.script.functionName ? findScript(call, call.args) : script.script;
    return addTopics(topics, findScriptTopics(source, call.args));
  }
  if (multi === undefined) return topics;
  for (const { args, command } of multi.localCommands) {
    const scope = command.traits.publishesTo;
    if (scope === undefined) continue;
    topics = addTopic(topics, topicOfChannel(scope, (args[1] as Buffer).toString('latin1')));
  }
  if (!multi.hasScripts) return topics;
  for (const args of readCommands(multi.commands.content)) {
    const isScript = args.length > 0 && commandOf(call.server, args).traits.scriptSource;
    if (isScript) topics = addTopics(topics, findScriptTopics(findScript(call, args), args));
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

/** An unknown script may publish on any channel. */
function findScriptTopics(script: Script | undefined, args: readonly Buffer[]): Topics {
  if (script === undefined) return ALL_TOPICS;
  let topics = NO_TOPICS;
  for (const { isComplete, isSharded, text } of predictChannels(script, args)) {
    const scope = isSharded ? 'shardChannels' : 'channels';
    const added = isComplete ? [topicOfChannel(scope, text)] : topicsOfPrefix(scope, text);
    topics = addTopics(topics, added);
  }
  return topics;
}

/** Returns the script that a command runs, if this node knows it. */
function findScript({ server, store }: ClientCall, args: readonly Buffer[]): Script | undefined {
  const { scriptSource } = commandOf(server, args).traits;
  const word = args[1] as Buffer;
  const { known, libraries, queued } = server.scripts;
  if (scriptSource === 'function') {
    return libraries.findKnown(store.libraries, word.toString('latin1'))?.script;
  }
  const sha = scriptSource === 'text' ? queued.shaOf(word) : word.toString('latin1').toLowerCase();
  const found = known.find(sha) ?? queued.find(sha);
  if (found !== undefined || scriptSource === 'sha' || isLongText(word)) return found;
  const script = scriptOf(Buffer.from(word), false, sha);
  if (typeof script === 'string') return undefined;
  queued.add(script);
  return script;
}

/**
 * Runs a write outside of a transaction. The caller must publish its events in the tick of the
 * outcome, or when `section` is released.
 */
export function writeWithEvents(
  { server, store }: Pick<ClientCall, 'server' | 'store'>,
  request: IssuedWrite,
  section?: PipelineSection,
): MaybePromise<WriteOutcome> {
  const outcome = writeBatched(store, request);
  const close = openWrite(server, request, section);
  if (outcome instanceof Promise) {
    outcome.then(
      ({ kind }) => close(kind),
      () => close(),
    );
  } else close(outcome.kind);
  return outcome;
}

/** Registers the write of a key as open. Returns the function that closes it. */
export function openWrite(
  { events, publisher }: ClientCall['server'],
  { key, keyspace }: KeyInKeyspace,
  section: PipelineSection | undefined,
): (outcome?: WriteOutcome['kind']) => void {
  const command: OpenCommand = {
    keyspace,
    topics: events.findTopics(keyspace, [key]),
    computesKeys: false,
    isBlocked: false,
    listKeys: () => [key],
  };
  const close = () => publisher.openCommands.close(command);
  publisher.openCommands.open(command);
  return (outcome) => {
    if (outcome === 'indeterminate') publisher.reportLoss(command.topics);
    if (section?.isHeld) section.afterRelease(close);
    else close();
  };
}
