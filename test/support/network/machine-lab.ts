// Machines on which a test follows the manual as root. Each machine has its own network, processes
// and system directories, which vanish with it. The machines are connected only to each other.
//
// No service manager or SSH server runs on them. So `systemctl` verifies and enables a unit with
// the tools of systemd, but starts its command directly, with the unit's user and environment and
// without its sandbox. `scp` becomes a `cp` on the target machine.

import { ok } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../until.ts';

const execute = promisify(execFile);
const ENVIRONMENT = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' };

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
scp() { echo "scp $*"; }
systemctl() (
  for name; do :; done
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
  fi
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

  /** Adds a machine that `scp` knows as `name`. Each address has the length of its prefix. */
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
      const { stdout } = await execute('nsenter', [...enter, ...shell], { env, timeout: 120_000 });
      await this.#deliverFiles(home, stdout);
      return stdout;
    };
    this.#machines.set(name, { home, run });
    return { home, run };
  }

  async #deliverFiles(home: string, output: string): Promise<void> {
    const copies = output.matchAll(/^scp (-\w+ )?(\S+) (?:root@)?(\S+):(\S*)$/gm);
    for (const [, flags = '', source, name = '', target] of copies) {
      const machine = this.#machines.get(name);
      ok(machine, `there is no machine ${name}`);
      await machine.run(`cp ${flags}'${home}/${source}' ${target || '.'}`);
    }
  }

  async #remove(): Promise<void> {
    const killed = this.#processes.filter((child) => child.kill('SIGKILL'));
    await Promise.all(killed.map((child) => once(child, 'exit')));
    await rm(this.#directory, { recursive: true });
  }
}
