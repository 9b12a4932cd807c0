// The login form.

import { logIn } from '../api/node-api.ts';
import { action, field, renderError } from '../ui/components.ts';
import { onSubmit } from '../ui/hooks.ts';
import { logo } from '../ui/icons.ts';
import { button, type Child, form, h1, input, p, tag } from '../ui/tags.ts';

interface LoginProps {
  /** Why the previous attempt failed. */
  readonly error: unknown;
  readonly isBusy: boolean;
  readonly onAttempt: () => void;
  /** Present if the console can be used without logging in. */
  readonly onCancel: (() => void) | undefined;
}

export function Login({ error, isBusy, onAttempt, onCancel }: LoginProps): Child {
  const submit = onSubmit((values) => {
    logIn(values('user'), values('password'));
    onAttempt();
  });
  return tag('main')(
    { class: 'login' },
    form(
      { class: 'card', onSubmit: submit },
      h1(logo(), 'Kvorum'),
      p('Log in with the name and password of a database user.'),
      field(
        'User',
        input({
          name: 'user',
          defaultValue: 'default',
          autocomplete: 'username',
          autocapitalize: 'none',
        }),
      ),
      field(
        'Password',
        input({ name: 'password', type: 'password', autocomplete: 'current-password' }),
      ),
      error !== undefined && renderError(error instanceof Error ? error.message : error),
      button({ class: 'primary', disabled: isBusy }, 'Log in'),
      onCancel && action('Cancel', onCancel),
    ),
  );
}
