// The users of the cluster and their ACL rules. Saving a user sends only its edited parts,
// so a page that has been open for a while brings back no password or right.

import { useState } from 'preact/hooks';
import { logIn } from '../api/node-api.ts';
import { runCommand } from '../api/redis.ts';
import { unseenChangeError } from '../api/unseen-change.ts';
import { useUser } from '../shell/contexts.ts';
import { ROLES } from '../shell/roles.ts';
import { itemsOf, textOf } from '../text/replies.ts';
import {
  action,
  dropdown,
  field,
  iconButton,
  notice,
  page,
  pill,
  renderText,
  whenLoaded,
} from '../ui/components.ts';
import { confirm, dialog, openDialog } from '../ui/dialog.ts';
import { type FormValues, onText, useLoaded } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { b, type Child, code, div, input, section, small, textarea } from '../ui/tags.ts';

interface User {
  readonly name: string;
  readonly isOn: boolean;
  /** `nopass`, or the hashes of the passwords. */
  readonly passwords: readonly string[];
  readonly rules: string;
}

/** Removes all rights of a user. Unlike `reset`, these words keep its state and its passwords. */
const RESET_RIGHTS = ['resetkeys', 'resetchannels', 'alldbs', 'nocommands', 'clearselectors'];

/** Parses a line of ACL LIST. */
function parseUser(line: string): User {
  const [, name = '', ...words] = line.split(' ');
  const isPassword = (word: string) => word === 'nopass' || word.startsWith('#');
  const isFlag = (word: string) => /^(on|off|(skip-)?sanitize-payload)$/.test(word);
  const rules = words.filter((word) => !isPassword(word) && !isFlag(word)).join(' ');
  return { name, isOn: words.includes('on'), passwords: words.filter(isPassword), rules };
}

async function loadUsers(): Promise<User[]> {
  const lines = itemsOf(await runCommand(['ACL', 'LIST'], { isRead: true }));
  return lines.map(textOf).map(parseUser);
}

export function UsersPage(): Child {
  const current = useUser();
  const { may } = current;
  const loaded = useLoaded(loadUsers, []);
  const edit = (user?: User) => {
    const refresh = async () => {
      await loaded.refresh();
      current.reload();
    };
    openDialog(UserDialog, { user, refresh });
  };
  const remove = ({ name }: User) =>
    confirm(
      {
        title: `Delete the user ${name}?`,
        text: 'Its connections will be closed on all nodes.',
        submitText: 'Delete',
      },
      async () => {
        await runCommand(['ACL', 'DELUSER', name]);
        loaded.reload();
        return 'User deleted';
      },
    );
  const stateOf = ({ isOn, passwords }: User) => {
    if (!isOn) return pill('Disabled');
    if (passwords.length === 0) return pill('Cannot log in');
    return passwords.includes('nopass') ? pill('No password', 'warning') : pill('Password', 'ok');
  };
  const buttons = (user: User) => [
    may('acl|setuser') && iconButton('edit', `Edit user ${user.name}`, () => edit(user)),
    may('acl|deluser') &&
      user.name !== 'default' &&
      iconButton('trash', `Delete user ${user.name}`, () => remove(user)),
  ];
  return page(
    {
      title: 'Users',
      note: 'Users and their rules apply on all nodes, to Redis and to HTTP.',
      actions: may('acl|setuser') && action('New user', edit, { kind: 'primary', icon: 'plus' }),
    },
    current.isOpen &&
      notice(
        'warning',
        b('Anyone who can reach a node is let in as the user default. '),
        'Give that user a password, or disable it.',
      ),
    whenLoaded(loaded, (users) =>
      section(
        { class: 'card' },
        table(users, [
          {
            title: 'User',
            cell: ({ name }) => [b(renderText(name)), name === current.user && small(' you')],
            sortBy: ({ name }) => name,
          },
          { title: 'Login', cell: stateOf },
          {
            title: 'Rules',
            kind: 'data',
            from: 'medium',
            cell: ({ rules }) => code(renderText(rules)),
          },
          { title: '', cell: buttons },
        ]),
      ),
    ),
  );
}

/** What the dialog has for a user. An empty password stands for the existing passwords. */
interface UserForm {
  readonly isOn: boolean;
  readonly password: string;
  readonly rules: string;
}

function splitRules(rules: string): string[] {
  return rules.split(/[ \n]+/).filter(Boolean);
}

/** Returns the words of ACL SETUSER that create a user. Throws if the name is `taken`. */
function listNewUserRules({ password, rules }: UserForm, taken: User | undefined): string[] {
  if (taken !== undefined) throw new Error('This user already exists');
  return ['on', `>${password}`, ...splitRules(rules)];
}

/**
 * Returns the words of ACL SETUSER for the parts of the form that differ from the user as it was
 * `seen`. Throws if the `stored` user has changed in such a part.
 */
function listEditedRules(
  { isOn, password, rules }: UserForm,
  { seen, stored }: { readonly seen: User; readonly stored: User | undefined },
): string[] {
  if (stored === undefined) throw unseenChangeError('deleted this user', '');
  const words: string[] = [];
  if (isOn !== seen.isOn) words.push(isOn ? 'on' : 'off');
  if (password !== '') {
    const isSame = stored.passwords.join(' ') === seen.passwords.join(' ');
    if (!isSame) throw unseenChangeError('changed the password of this user');
    words.push('resetpass', `>${password}`);
  }
  if (splitRules(rules).join(' ') !== seen.rules) {
    if (stored.rules !== seen.rules) throw unseenChangeError('changed the rules of this user');
    words.push(...RESET_RIGHTS, ...splitRules(rules));
  }
  return words;
}

interface UserDialogProps {
  /** Undefined for a new user. */
  readonly user: User | undefined;
  /** Loads the page and the rights of its own user again. */
  readonly refresh: () => Promise<void>;
}

function UserDialog({ user, refresh }: UserDialogProps): Child {
  const current = useUser();
  const [state, setState] = useState(user?.isOn === false ? 'off' : 'on');
  const [preset, setPreset] = useState({ role: 'Read and write', pattern: '*', keyspace: '' });
  const rulesOf = ({ role, pattern, keyspace }: typeof preset) => {
    return `~${pattern} ${keyspace && `db=${keyspace} `}${ROLES[role as keyof typeof ROLES]}`;
  };
  const [rules, setRules] = useState(user?.rules ?? rulesOf(preset));
  const change = (name: keyof typeof preset) => (value: string) => {
    setPreset({ ...preset, [name]: value });
    setRules(rulesOf({ ...preset, [name]: value }));
  };
  const submit = async (values: FormValues) => {
    const name = user?.name ?? values('name');
    const form = { isOn: state === 'on', password: values('password'), rules };
    try {
      const stored = (await loadUsers()).find((each) => each.name === name);
      const words =
        user === undefined
          ? listNewUserRules(form, stored)
          : listEditedRules(form, { seen: user, stored });
      if (words.length === 0) return 'Nothing was changed';
      await runCommand(['ACL', 'SETUSER', name, ...words]);
      if (name === current.user && form.password !== '') logIn(name, form.password);
    } finally {
      // After a refusal, the next dialog must begin with the stored user.
      await refresh();
    }
    return 'User saved';
  };
  const keyspaces = [
    ['', 'All keyspaces'] as const,
    ...current.keyspaces.map(({ name, number }) => [String(number), name] as const),
  ];
  const password = input({
    name: 'password',
    type: 'password',
    autocomplete: 'new-password',
    required: user === undefined,
    placeholder: user && 'Unchanged',
  });
  return dialog({
    title: user === undefined ? 'New user' : `Edit the user ${user.name}`,
    submitText: 'Save',
    submit,
    body: [
      div(
        { class: 'row' },
        user === undefined
          ? field('Name', input({ name: 'name', required: true }))
          : field(
              'State',
              dropdown(
                [
                  ['on', 'Enabled'],
                  ['off', 'Disabled'],
                ],
                state,
                setState,
              ),
            ),
        field('Password', password),
      ),
      user === undefined &&
        div(
          { class: 'row' },
          field('Role', dropdown(Object.keys(ROLES), preset.role, change('role'))),
          field('Keyspace', dropdown(keyspaces, preset.keyspace, change('keyspace'))),
          field(
            'Keys',
            input({ class: 'mono', value: preset.pattern, onInput: onText(change('pattern')) }),
          ),
        ),
      field(
        'Rules',
        textarea({ rows: 3, value: rules, onInput: onText(setRules), spellcheck: false }),
        'As in ACL SETUSER. They replace all earlier rules.',
      ),
      user?.name === current.user &&
        notice('warning', 'You are this user: fewer rights apply to you at once.'),
    ],
  });
}
