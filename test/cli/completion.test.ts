// Runs the scripts from `kvorum completion` in the real shells and checks the completions offered
// at the end of a line.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { runKvorum } from '../support/cluster-fixture.ts';
import { requires, type Tool, toolPath } from '../support/tools.ts';

/** Maps each shell to a command that prints its completions for `line`, one per line. */
const COMPLETION_COMMANDS = {
  bash: (script: string, line: string) => `
    source '${script}'
    COMP_WORDS=(${line.replaceAll('=', ' = ')}${line.endsWith(' ') ? ' ""' : ''})
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
    _kvorum
    printf '%s\\n' "\${COMPREPLY[@]}"`,
  // zsh only completes in a terminal, so it runs in a pseudo-terminal where a compadd wrapper
  // records the completions. No keys are typed, because the terminal would process input that
  // arrives before the line editor starts.
  zsh: (script: string, line: string) => `
    : > offered
    > .zshrc <<'END'
autoload -U compinit; compinit -u -d ./dump; source '${script}'
compadd() {
  if [[ \${@[1,(i)(-|--)]} == *-(O|A|D)\\ * ]]; then builtin compadd "$@"; return; fi
  local -a added; builtin compadd -A added "$@"; print -rl -- $added >> offered
}
zle -C offer complete-word _main_complete
zle-line-init() { LBUFFER='${line}'; zle offer; exit }
zle -N zle-line-init
END
    zmodload zsh/zpty
    zpty z ZDOTDIR=. zsh --no-global-rcs -i
    zpty -r z > /dev/null
    cat offered`,
  fish: (script: string, line: string) => `source '${script}'; complete -C'${line}' | cut -f1`,
};

for (const [shell, buildCommand] of Object.entries(COMPLETION_COMMANDS)) {
  test(`${shell} completes commands, flags and values`, requires(shell as Tool), async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'kvorum-completion-'));
    t.after(() => rm(directory, { recursive: true }));
    const script = join(directory, 'kvorum');
    const { code, stdout } = await runKvorum(['completion', shell]);
    equal(code, 0);
    await writeFile(script, stdout);
    await writeFile(join(directory, 'kvorum.toml'), '');
    const offered = (line: string) => {
      const args = shell === 'zsh' ? ['-f', '-c'] : ['-c'];
      const { stdout, stderr } = spawnSync(
        toolPath(shell as Tool),
        [...args, buildCommand(script, line)],
        {
          cwd: directory,
          encoding: 'utf8',
          env: { ...process.env, HOME: directory, TERM: 'dumb' },
        },
      );
      equal(stderr, '', line);
      return stdout.split('\n').filter((word) => word !== '');
    };
    deepEqual(offered('kvorum sta').sort(), ['start', 'status']);
    deepEqual(offered('kvorum start --redirect ').sort(), ['auto', 'forward', 'moved']);
    deepEqual(offered('kvorum keyspace d').sort(), ['describe', 'drop']);
    ok(offered('kvorum keyspace list --').includes('--timeout'));
    deepEqual(offered('kvorum start --config kvorum.t'), ['kvorum.toml']);
    deepEqual(offered('kvorum completion f'), ['fish']);
    deepEqual(offered('kvorum start --node-id '), []);
  });
}

test('an unsupported shell is rejected with a list of supported shells', async () => {
  const { code, stderr } = await runKvorum(['completion', 'tcsh']);
  equal(code, 2);
  ok(/bash, zsh, fish/.test(stderr), stderr);
});
