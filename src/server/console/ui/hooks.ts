// Hooks for loading data and for running the user's actions.

import { useEffect, useRef, useState } from 'preact/hooks';
import { isRefused, requestJson } from '../api/node-api.ts';

export interface Loaded<T> {
  /** The latest result. A failed attempt keeps the previous result. */
  readonly data: T | undefined;
  readonly error: unknown;
  readonly isLoading: boolean;
  readonly reload: () => void;
  /**
   * Like reload(), but resolves with whether it has succeeded. An editor waits for that after a
   * write, so that the next edit does not begin from the old value.
   */
  readonly refresh: () => Promise<boolean>;
}

/**
 * Calls `load` whenever `inputs` change, and every `everyMs` while the tab is visible. Polling ends
 * after a refusal, because each further request would be another entry in the ACL log.
 */
export function useLoaded<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
  everyMs?: number,
): Loaded<T> {
  const [state, setState] = useState<Omit<Loaded<T>, 'reload' | 'refresh'>>({
    data: undefined,
    error: undefined,
    isLoading: true,
  });
  const [reloadCount, setReloadCount] = useState(0);
  const waiting = useRef(new Set<(hasSucceeded: boolean) => void>()).current;
  const settle = (waiters: readonly ((hasSucceeded: boolean) => void)[], hasSucceeded: boolean) => {
    for (const resolve of waiters) if (waiting.delete(resolve)) resolve(hasSucceeded);
  };
  useEffect(() => () => settle([...waiting], false), []);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer = 0;
    const attempt = async () => {
      // Only a load that begins after a write is sure to show it.
      const waiters = [...waiting];
      const outcome = await load(signal).then(
        (data) => ({ data, error: undefined }),
        (error: unknown) => ({ error }),
      );
      if (signal.aborted) return;
      setState((before) => ({ ...before, ...outcome, isLoading: false }));
      settle(waiters, outcome.error === undefined);
      if (everyMs !== undefined && !isRefused(outcome.error)) timer = setTimeout(poll, everyMs);
    };
    const poll = () => {
      if (document.hidden)
        document.addEventListener('visibilitychange', attempt, { once: true, signal });
      else attempt();
    };
    setState((before) => (before.isLoading ? before : { ...before, isLoading: true }));
    attempt();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [reloadCount, everyMs, ...inputs]);
  const reload = () => setReloadCount((before) => before + 1);
  const refresh = () => {
    reload();
    return new Promise<boolean>((resolve) => waiting.add(resolve));
  };
  return { ...state, reload, refresh };
}

/** Polls a route of the HTTP API. Nothing is requested while `path` is undefined. */
export function useReport<T>(path: string | undefined, everyMs?: number): Loaded<T> {
  const load = async (signal: AbortSignal) => {
    return path === undefined ? (undefined as T) : requestJson<T>(path, { signal });
  };
  return useLoaded(load, [path], everyMs);
}

export interface Task {
  readonly isRunning: boolean;
  readonly error: unknown;
  /**
   * Runs the action unless one is already running. Anything that it throws becomes `error`. Its
   * signal is aborted by stop(), and when the component is removed.
   */
  readonly run: (action: (signal: AbortSignal) => Promise<void>) => void;
  readonly stop: () => void;
}

export function useTask(): Task {
  const [state, setState] = useState({ isRunning: false, error: undefined as unknown });
  const running = useRef<AbortController | undefined>(undefined);
  const stop = () => running.current?.abort();
  useEffect(() => stop, []);
  const run: Task['run'] = async (action) => {
    if (running.current !== undefined) return;
    running.current = new AbortController();
    const { signal } = running.current;
    setState({ isRunning: true, error: undefined });
    const error = await action(signal).catch((cause: unknown) => cause);
    running.current = undefined;
    setState({ isRunning: false, error: signal.aborted ? undefined : error });
  };
  return { ...state, run, stop };
}

/** Returns an `onInput` handler that passes the text of the field to `set`. */
export function onText(set: (text: string) => void): (event: Event) => void {
  return ({ currentTarget }) => set((currentTarget as HTMLInputElement).value);
}

/** The text of each field of a form, by name; empty for a field that the form does not have. */
export type FormValues = (name: string) => string;

/** Returns an `onSubmit` handler that passes the form's values to `submit`. */
export function onSubmit(submit: (values: FormValues) => void): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const data = new FormData(event.currentTarget as HTMLFormElement);
    submit((name) => String(data.get(name) ?? ''));
  };
}
