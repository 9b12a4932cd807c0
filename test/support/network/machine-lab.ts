// Machines on which a test follows the manual as root. Each machine has its own network, processes
// and system directories, which vanish with it. The machines are connected only to each other.
//
// No service manager or SSH server runs on them. So `systemctl` verifies and enables a unit with
// the tools of systemd, but starts its command directly, with the unit's user and environment and
// without its sandbox. It does not wait until the service is ready. `ssh` and `scp` print their
// arguments; the lab then runs the command or a `cp` on the target, and replies with an exit code.

import { ok } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../until.ts';

const execute = promisify(execFile);
const ENVIRONMENT = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' };
/** A script may restart all nodes of a cluster, one after another. */
const SCRIPT_MS_MAX = 300_000;

/** The first process of a machine. It ends, with all other processes, when its input is closed. */
const BOOT = `
mount -t tmpfs tmpfs /run
touch /run/node && mount --bind "$1" /run/node
for directory in /etc /usr; do
  mkdir -p /run/upper$directory /run/work$directory
  mount -t overlay overlay $directory \\
    -o lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory
done
for directory in /opt /var/lib /var/log /usr/local/bin; do
  mount -t tmpfs -o mode=755 tmpfs $directory
done
ln -sf /run/node /usr/bin/node
ip link set lo up
echo ready
read`;

const SHELL_FUNCTIONS = `
ask_lab() {
  echo "$*"
  read -r code errors
  printf %s "$errors" >&2
  return $code
}
scp() { ask_lab scp "$@"; }
ssh() { ask_lab ssh "$@"; }
systemctl() {
  for name in "\${@:2}"; do [ $name = --now ] || control_unit "$@"; done
}
control_unit() (
  unit=$(ls /{etc,lib}/systemd/system/$name.service 2>/dev/null | head -1) || true
  key() { sed -n "s/^$1=-\\?//p" $unit; }
  systemd-analyze verify --man=no --recursive-errors=no $unit
  if [ $1 = enable ]; then
    command systemctl --quiet --root=/ enable $name
    [ $2 = --now ] || exit 0
  fi
  if [ -f /run/$name.pid ]; then
    kill $(cat /run/$name.pid)
    tail --pid=$(cat /run/$name.pid) -f /dev/null
    rm /run/$name.pid
  fi
  [ $1 != stop ] || exit 0
  user=$(key User | grep . || echo nobody)
  install -d -o $user -m 700 /var/lib/$(key StateDirectory | grep . || echo $name)
  variables="$(key Environment) $(cat /dev/null $(key EnvironmentFile) | sed '/^#/d; s/"//g')"
  cd /
  env -i PATH=$PATH $variables setpriv --reuid $user --regid $(id -g $user) --clear-groups \\
    --no-new-privs sh -c "exec $(key ExecStart)" </dev/null >>/var/log/$name.log 2>&1 &
  echo $! > /run/$name.pid
)`;

export interface Machine {
  /** The working directory of its commands, which the test can also access. */
  readonly home: string;
  /** Resolves with the output of a script. Rejects if one of its commands fails. */
  run(script: string): Promise<string>;
}

export class MachineLab {
  readonly #directory: string;
  readonly #node: string;
  readonly #processes: ChildProcess[] = [];
  readonly #machines = new Map<string, Machine>();

  /** `node` is the Node.js that the machines have as /usr/bin/node. */
  static async open(owner: TestContext, node: string): Promise<MachineLab> {
    const lab = new MachineLab(await mkdtemp(join(tmpdir(), 'kvorum-machines-')), node);
    owner.after(() => lab.#remove());
    const hub = await lab.#boot('switch');
    await hub.run('ip link add switch up type bridge');
    return lab;
  }

  private constructor(directory: string, node: string) {
    this.#directory = directory;
    this.#node = node;
  }

  /** Adds a machine that `ssh` knows as `name`. Each address has the length of its prefix. */
  async add(name: string, addresses: readonly string[]): Promise<Machine> {
    const machine = await this.#boot(name);
    const port = `port${this.#processes.length}`;
    const farEnd = ['peer', 'name', 'eth0', 'netns', `${this.#processes.at(-1)?.pid}`];
    const cable = ['ip', 'link', 'add', port, 'up', 'master', 'switch', 'type', 'veth', ...farEnd];
    await execute('nsenter', [`--target=${this.#processes[0]?.pid}`, '--net', ...cable]);
    await machine.run('ip link set eth0 up');
    for (const address of addresses) await machine.run(`ip address add ${address} dev eth0 nodad`);
    return machine;
  }

  async #boot(name: string): Promise<Machine> {
    const home = join(this.#directory, `home${this.#processes.length}`);
    await mkdir(home);
    const namespaces = ['--net', '--mount', '--pid', '--fork', '--mount-proc', '--kill-child'];
    const child = spawn('unshare', [...namespaces, 'bash', '--norc', '-ec', BOOT, '', this.#node], {
      env: ENVIRONMENT,
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    this.#processes.push(child);
    // Before this line, a command could change the real system directories.
    await until(`${name} has booted`, () => child.stdout.read() ?? false);
    const { pid } = child;
    const enter = [`--target=${pid}`, '--net', '--mount', `--pid=/proc/${pid}/ns/pid_for_children`];
    const run = async (script: string) => {
      ok((child.exitCode ?? child.signalCode) === null, `${name} has stopped`);
      const shell = ['bash', '--norc', '-eo', 'pipefail', '-c', `cd; eval "$FUNCTIONS"\n${script}`];
      const env = { ...ENVIRONMENT, HOME: home, FUNCTIONS: SHELL_FUNCTIONS };
      const running = execute('nsenter', [...enter, ...shell], { env, timeout: SCRIPT_MS_MAX });
      const [{ stdout }] = await Promise.all([running, this.#serveRequests(running.child, home)]);
      return stdout;
    };
    this.#machines.set(name, { home, run });
    return { home, run };
  }

  /** Carries out each `ssh` and `scp` of a script, which waits for the exit code. */
  async #serveRequests({ stdin, stdout }: ChildProcess, home: string): Promise<void> {
    for await (const line of createInterface(stdout as Readable)) {
      const request = parseRequest(line, home);
      if (request === undefined) continue;
      const machine = this.#machines.get(request.name);
      ok(machine, `there is no machine ${request.name}`);
      const reply = await machine.run(request.command).then(
        () => '0',
        (error) => `1 ${JSON.stringify(error.stderr)}`,
      );
      stdin?.write(`${reply}\n`);
    }
  }

  async #remove(): Promise<void> {
    const killed = this.#processes.filter((child) => child.kill('SIGKILL'));
    await Promise.all(killed.map((child) => once(child, 'exit')));
    await rm(this.#directory, { recursive: true });
  }
}

/** Returns the machine and the command that a line of `ssh` or `scp` asks for. */
function parseRequest(line: string, home: string) {
  const [, host, command] = /^ssh -n (\S+) (.+)$/.exec(line) ?? [];
  if (host !== undefined && command !== undefined) return { name: host, command };
  const copy = /^scp (-\w+ )?(\S+) (?:root@)?(\S+):(\S*)$/.exec(line);
  if (copy === null) return undefined;
  const [, flags = '', source, name = '', target] = copy;
  return { name, command: `cp ${flags}'${home}/${source}' ${target || '.'}` };
}
