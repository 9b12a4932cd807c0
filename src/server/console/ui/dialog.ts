// Modal dialogs, and the short confirmations that follow an action. The browser's own <dialog>
// keeps the keyboard focus inside, closes on Escape, and returns the focus afterwards.

import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { renderError, toolbar } from './components.ts';
import { type FormValues, onSubmit, useTask } from './hooks.ts';
import { icon } from './icons.ts';
import { button, type Child, div, form, h2, p, tag, use } from './tags.ts';
import { useUnsavedChanges } from './unsaved-changes.ts';

const TOAST_MS = 4_000;

let setDialog: (dialog: Child) => void = () => undefined;
let setToast: (toast: { readonly text: string }) => void = () => undefined;
let dialogsOpened = 0;

/** Shows a component that renders dialog(), in place of any open dialog. */
export function openDialog<Props extends object>(
  component: (props: Props) => Child,
  props: Props,
): void {
  setDialog(use(component, { ...props, key: ++dialogsOpened }));
}

export function closeDialog(): void {
  setDialog(undefined);
}

export function showToast(text: string): void {
  setToast({ text });
}

/** Holds the open dialog and the latest toast. The page has exactly one. */
export function Overlays(): Child {
  const [shown, setShown] = useState<Child>();
  const [toast, setLatestToast] = useState<{ readonly text: string }>();
  setDialog = setShown;
  setToast = setLatestToast;
  useEffect(() => {
    // Effects run after the paint, so the timer may fire when a newer toast is already shown.
    const hide = () => setLatestToast((latest) => (latest === toast ? undefined : latest));
    const timer = setTimeout(hide, TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  const message = toast && div({ class: 'toast' }, icon('ok'), toast.text);
  return [shown, div({ key: 'toasts', class: 'toasts', role: 'status' }, message)];
}

interface DialogProps {
  readonly title: string;
  readonly body: Child;
  /** The text of the submit button; undefined if the dialog only shows something. */
  readonly submitText: string | undefined;
  /** Whether submitting destroys something. */
  readonly isDangerous?: boolean;
  readonly isDisabled?: boolean;
  /**
   * Resolves with a confirmation, which closes the dialog, or with undefined to keep it open. An
   * error is shown in the dialog. The signal is aborted when the dialog closes.
   */
  readonly submit: (values: FormValues, signal: AbortSignal) => Promise<string | undefined>;
}

export function dialog(props: DialogProps): Child {
  return use(Dialog, props);
}

/** Opens a dialog whose content does not change. */
export function openForm(props: DialogProps): void {
  openDialog(Dialog, props);
}

/** Asks before a destructive action, which resolves with its confirmation. */
export function confirm(
  {
    title,
    text,
    submitText,
  }: { readonly title: string; readonly text: Child; readonly submitText: string },
  submit: () => Promise<string>,
): void {
  openForm({ title, body: p(text), submitText, isDangerous: true, submit });
}

function Dialog({ title, body, submitText, isDangerous, isDisabled, submit }: DialogProps): Child {
  const element = useRef<HTMLDialogElement>(null);
  const task = useTask();
  const [isEdited, setEdited] = useState(false);
  // A submit may open another page itself.
  const hasUnsavedChanges = isEdited && !task.isRunning;
  useUnsavedChanges({ hasUnsavedChanges, discard: () => setEdited(false) });
  useLayoutEffect(() => {
    const shown = element.current;
    shown?.showModal();
    return () => shown?.close();
  }, []);
  const run = (values: FormValues) =>
    task.run(async (signal) => {
      const confirmation = await submit(values, signal);
      if (confirmation === undefined) return;
      if (!signal.aborted) closeDialog();
      showToast(confirmation);
    });
  const kind = isDangerous ? 'primary danger' : 'primary';
  return tag('dialog')(
    { ref: element, 'aria-labelledby': 'dialog-title', onCancel: closeDialog },
    form(
      {
        onSubmit: onSubmit(run),
        onInput: () => setEdited(true),
        // What is typed during a submit would vanish with the dialog.
        onBeforeInput: (event: Event) => task.isRunning && event.preventDefault(),
        autocomplete: 'off',
      },
      h2({ id: 'dialog-title' }, title),
      div({ class: 'dialog-body' }, body, renderError(task.error)),
      toolbar(
        button({ type: 'button', onClick: closeDialog }, submitText ? 'Cancel' : 'Close'),
        submitText && button({ class: kind, disabled: isDisabled || task.isRunning }, submitText),
      ),
    ),
  );
}
