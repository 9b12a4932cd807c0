// `kvorum start` runs one node, or the processes of one machine, in the foreground until a signal
// stops it.

import { type ChildProcess, spawn } from 'node:child_process';
import { isatty } from 'node:tty';
import { fileURLToPath } from 'node:url';
import { type Command, Option } from 'commander';
import { badOption, KvorumError } from '../../../base/errors.ts';
import { pauseYoungGrowth } from '../../../base/host/heap-governor.ts';
import {
  withoutRunnerFlags,
  withoutRunnerVariables,
} from '../../../base/host/inherited-options.ts';
import {
  INHERIT_FILES_FLAG,
  inheritInputFiles,
  keepInputFiles,
  passInputFiles,
} from '../../../base/host/input-files.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { requireOpenFiles } from '../../../base/host/open-file-limit.ts';
import { isService } from '../../../base/host/systemd.ts';
import { splitAddress } from '../../../base/ids.ts';
import { mergesOf, type NodeConfig, readNodeConfig } from '../../config/node-config.ts';
import { addSettingFlags } from '../../config/node-setting.ts';
import { type ProcessPlace, processConfig } from '../../config/process-config.ts';
import { listSecretFiles, preloadSecretFiles } from '../../config/secret-files.ts';
import { captureFile, listUserFiles } from '../../config/user-sources.ts';
import { isNeededNodeEntry } from '../../daemon/directory-entries.ts';
import type { DevHooks } from '../../daemon/node-process.ts';
import { finishRemovals, listStoredProcesses } from '../../daemon/processes/process-directories.ts';
import { mayPassByItself } from '../../daemon/start-obstacles.ts';
import { runAsDirectoryOwner } from '../terminal/run-as-owner.ts';
import {
  announce,
  openServerProcess,
  type RunOptions,
  untilStopped,
  waitForMachine,
} from './server-process.ts';

const HELP = `
Examples:
  A node on its own, for a first look:
    $ kvorum start
    ready n1 redis://127.0.0.1:7001 http://127.0.0.1:8001

  From a folder of kvorum init, with a password and TLS:
    $ kvorum start --config n1/kvorum.toml

  Serving from four cores (docs/operating/processes.md):
    $ kvorum start --processes 4

  One of three; run the same with --node-id n2 and n3:
    $ kvorum start --node-id n1 --data /var/lib/kvorum/n1 \\
        --cluster n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003

  The same in two data centers (docs/operating/data-centers.md):
    $ kvorum start --node-id n1 --cluster n1=10.0.0.1:7001@east/rack1,n2=10.0.1.1:7001@west

  In a container, or behind NAT: --cluster has the advertised addresses, the flags the local ones:
    $ kvorum start --node-id n1 --cluster n1=a.example:7001,n2=b.example:7001,n3=c.example:7001 \\
        --listen 0.0.0.0:7001 --http 0.0.0.0:8001 --peer 0.0.0.0:9001 --insecure-no-auth

  The same from a file, which may also set racks, capacities and keyspaces:
    $ kvorum start --config kvorum.toml --node-id n1

      [[members]]
      name = "n1"
      listen = "10.0.0.1:7001"
      rack = "a"

      [[keyspaces]]
      number = 0
      name = "default"
      preset = "quorum"            # N=3 R=2 W=2; or fast-write, fast-read, eventual,
      #                            # local-quorum, each-quorum (R local-quorum), active-active
      # n = { east = 3, west = 2 } # replicas per data center
      # w = "each-quorum"          # or r: a number, or one, quorum, local-quorum, each-quorum, all
      conflict-rule = "latest"     # or siblings: concurrent values are all kept
      # merge = "./cart-merge.ts"  # instead: they are kept, and reads merge them by a module
      #                            # beside this file, or set-union, max, json-fields
      # merge-limit = "100ms"      # time limit per merge; after it reads return the siblings
      durability = "fsync"         # or interval: acknowledged before the disk has it
      ttl = "30d"                  # for writes without a TTL (default: never)
      siblings-max = 100           # a write that would leave more is refused
      object-max = "4mb"           # all siblings of a key together

Each flag is also a variable (--node-id: KVORUM_NODE_ID) and a key of the file (node-id).
The node logs JSON lines to standard error. SIGTERM or Ctrl-C closes it cleanly.

Next: kvorum status --url http://127.0.0.1:8001`;

export function defineStart(command: Command): void {
  addSettingFlags(command.option('--config <file>', 'TOML file with any of these settings'))
    .option('--stop-with-parent', 'stop when the parent process exits (requires IPC)')
    .option('--json', 'print the ready line as JSON')
    .addOption(new Option('--supervised <place>').hideHelp())
    .addOption(new Option(INHERIT_FILES_FLAG).hideHelp())
    .addHelpText('after', HELP)
    .action((flags) => start(flags));
}

export async function start(flags: Record<string, unknown>, dev?: DevHooks): Promise<void> {
  try {
    await runServer(flags, dev);
  } catch (error) {
    // The shipped units never restart a node after BAD_OPTION.
    if (!isService() || !mayPassByItself(error)) throw error;
    throw new KvorumError('IO_ERROR', error.message, error.fix, error.cause);
  }
}

async function runServer(flags: Record<string, unknown>, dev: DevHooks | undefined): Promise<void> {
  requireOpenFiles();
  if (flags.inheritFiles === true) await inheritInputFiles();
  const config = await readNodeConfig(flags, process.env);
  const options = {
    asJson: flags.json === true,
    stopsWithParent: flags.stopWithParent === true,
    isAttended: dev !== undefined || (isatty(0) && isatty(2)),
  };
  const place = flags.supervised === undefined ? undefined : parsePlace(String(flags.supervised));
  if (place === undefined) preloadSecretFiles(config);
  const stored = place === undefined ? await listStoredProcesses(config.dataDirectory) : [];
  if (place === undefined && (config.processes > 1 || stored.length > 0)) {
    // A restarted process must agree with the others, whatever has happened to the files since.
    const configPath = (flags.config as string | undefined) ?? process.env.KVORUM_CONFIG;
    if (configPath !== undefined) keepInputFiles([captureFile(configPath)]);
    keepInputFiles(listUserFiles(config.users).map(captureFile));
    runAsDataOwner(config);
    process.exitCode = await runMachine(config, stored, options);
    return;
  }
  if (place === undefined) runAsDataOwner(config);
  // The supervisor saves memory by not loading the code of a node.
  pauseYoungGrowth();
  const { runNode } = await import('./run-node.ts');
  await runNode(
    place === undefined ? config : processConfig(config, place),
    { ...options, dev },
    place,
  );
}

/** Only root may listen on a port below this. */
const USER_PORT_MIN = 1_024;

function runAsDataOwner(config: NodeConfig): void {
  const privileged = [config.clientBind, config.httpBind, config.peerBind].find((address) => {
    return splitAddress(address).port < USER_PORT_MIN;
  });
  runAsDirectoryOwner({
    directory: config.dataDirectory,
    isOwnEntry: isNeededNodeEntry,
    inputs: listSecretFiles(config),
    modules: mergesOf(config.topology).flatMap(({ module }) =>
      module ? fileURLToPath(module) : [],
    ),
    needsRoot: privileged && `only root may listen on ${privileged}`,
  });
}

/**
 * Runs the supervisor, and resolves with the exit code. To a service manager it looks like a single
 * node: the same signals, the same line when it is ready, and the same exit codes. `stored` has the
 * numbers of the processes with a subdirectory.
 */
async function runMachine(
  config: NodeConfig,
  stored: readonly number[],
  options: RunOptions,
): Promise<number> {
  const { Supervisor } = await import('../../daemon/processes/supervisor.ts');
  const server = openServerProcess(config);
  const { log, service } = server;
  const onReady = () => announce(config, options.asJson);
  const onStarted = () => void service.reportStarted();
  const parts = { clock: nodeClock(), log, spawn: spawnProcess, onReady, onStarted };
  const supervisor = new Supervisor({ config, stored, ...parts });
  const stopped = untilStopped(log, options.stopsWithParent);
  await waitForMachine(config, server, { isAttended: options.isAttended, stopped });
  void stopped.then(() => supervisor.stop());
  service.followWaits(() => supervisor.describeWait());
  await finishRemovals(config.dataDirectory);
  // The timer of a restart does not keep this process alive, so this timer does.
  const awake = setInterval(() => undefined, 60_000);
  return await supervisor.run().finally(() => clearInterval(awake));
}

/** Runs the command of this process again, so that the child reads the same configuration. */
function spawnProcess(place: ProcessPlace): ChildProcess {
  const [, program = '', command = '', ...flags] = process.argv;
  const words = [
    program,
    command,
    '--supervised',
    JSON.stringify(place),
    INHERIT_FILES_FLAG,
    ...flags,
  ];
  const child = spawn(process.execPath, [...withoutRunnerFlags(process.execArgv), ...words], {
    env: withoutRunnerVariables(process.env),
    stdio: ['pipe', 'ignore', 'inherit', 'ipc'],
  });
  passInputFiles(child);
  return child;
}

/** Parses the flag with which spawnProcess() starts each process. Throws BAD_OPTION. */
function parsePlace(text: string): ProcessPlace {
  if (process.send !== undefined) return JSON.parse(text);
  throw badOption('--supervised is only for the processes of a supervisor', 'Use --processes.');
}
