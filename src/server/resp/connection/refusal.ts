// Finds the errors with which a command is rejected before it runs: an unknown name, a wrong number
// of arguments, or a node that is still starting.

import type { Found } from '../../../redis/commands/command-index.ts';
import { fitsArity } from '../../../redis/commands/command-keys.ts';
import { checkCommandSize } from '../../../redis/commands/command-size.ts';
import { MISSING_COMMANDS, missingHint } from '../../../redis/commands/missing-commands.ts';
import { error, errorWithBytes, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { ClientCall, ServerCommand } from '../../../redis/server-state/client-call.ts';
import { CLUSTER_DISABLED, isClusterHidden } from '../commands/standalone-mode.ts';

export const LOADING = error('LOADING Kvorum is starting');
/** Redis echoes at most this many bytes of an unknown name, and of all arguments together. */
const ECHOED_BYTES_MAX = 128;

/**
 * Returns the error for a command that cannot be started, or undefined if it can. Clients and their
 * test suites match these texts, so they are exactly those of Redis 7.0.
 */
export function findRejection(
  found: Found<ServerCommand>,
  args: readonly Buffer[],
  isReady: boolean,
): Reply | undefined {
  if (found.kind === 'unknown-command') return unknownCommand(args);
  if (found.kind === 'unknown-subcommand') {
    const sub = echo(args[1] as Buffer, ECHOED_BYTES_MAX);
    const { name } = found.parent;
    const text = `ERR unknown subcommand '${sub}'. Try ${name.toUpperCase()} HELP.`;
    return errorWithBytes(`${text} ${missingHint(`${name}|${sub}`)}`.trimEnd());
  }
  const { name, run } = found.command;
  if (!fitsArity(found.command, args) || run === undefined) {
    return error(`ERR wrong number of arguments for '${name}' command`);
  }
  // As in Redis, only commands with the flag `loading` run while the node starts. CLUSTER does not
  // have the flag, because this node would report a cluster of only itself; clients must ask
  // another node.
  if (!isReady && !found.command.flags.includes('loading')) return LOADING;
  return checkCommandSize(found.command, args);
}

/** A standalone Redis also knows the subcommands of CLUSTER that Kvorum lacks, such as MEET. */
export function findStandaloneRejection(
  found: Found<ServerCommand>,
  args: readonly Buffer[],
  client: Pick<ClientCall, 'server' | 'session'>,
): Reply | undefined {
  if (found.kind !== 'unknown-subcommand' || found.parent.docs.group !== 'cluster')
    return undefined;
  const name = `${found.parent.name}|${echo(args[1] as Buffer, ECHOED_BYTES_MAX).toLowerCase()}`;
  return isClusterHidden(client) && MISSING_COMMANDS.has(name) ? CLUSTER_DISABLED : undefined;
}

function unknownCommand(args: readonly Buffer[]): Reply {
  const name = echo(args[0] as Buffer, ECHOED_BYTES_MAX);
  let rest = '';
  for (let i = 1; i < args.length && rest.length < ECHOED_BYTES_MAX; i++) {
    rest += `'${echo(args[i] as Buffer, ECHOED_BYTES_MAX - rest.length)}' `;
  }
  return errorWithBytes(
    `ERR unknown command '${name}', with args beginning with: ${rest}${missingHint(name)}`,
  );
}

function echo(word: Buffer, bytesMax: number): string {
  return word.toString('latin1', 0, bytesMax);
}

/** Whether a command waits for the node to start. Only commands with keys do. */
export function mayWait(command: ServerCommand | undefined): boolean {
  return command !== undefined && command.keys.first > 0;
}

export function admissionClassOf({ keys, flags }: ServerCommand): 'read' | 'write' | undefined {
  if (keys.first === 0 || flags.includes('pubsub')) return undefined;
  return flags.includes('readonly') ? 'read' : 'write';
}
