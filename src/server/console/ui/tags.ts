// Functions that create HTML elements, because Node.js runs the sources without compiling JSX.
// `p({ class: 'note' }, 'text')` and `p('text')` both work. Preact inserts every string as text.

import { h, isValidElement, type JSX, type VNode } from 'preact';

export type Child = VNode | string | number | boolean | null | undefined | readonly Child[];

type Elements = JSX.IntrinsicElements;

/** h() without its overloads, which are slow to check against every element. */
const create = h as (type: unknown, props: unknown, ...children: unknown[]) => Child;

export function tag<Name extends keyof Elements>(name: Name) {
  return (...parts: [] | [first: Elements[Name] | Child, ...children: Child[]]): Child => {
    const [first, ...children]: unknown[] = parts;
    const isObject = typeof first === 'object' && first !== null;
    const hasAttributes = isObject && !Array.isArray(first) && !isValidElement(first);
    return hasAttributes ? create(name, first, ...children) : create(name, null, ...parts);
  };
}

/** Creates the element of a component. */
export function use<Props extends object>(
  component: (props: Props) => Child,
  props: Props & { readonly key?: string | number },
): Child {
  return create(component, props);
}

export const a = tag('a');
export const b = tag('b');
export const button = tag('button');
export const code = tag('code');
export const div = tag('div');
export const form = tag('form');
export const h1 = tag('h1');
export const h2 = tag('h2');
export const h3 = tag('h3');
export const input = tag('input');
export const label = tag('label');
export const li = tag('li');
export const option = tag('option');
export const p = tag('p');
export const pre = tag('pre');
export const section = tag('section');
export const select = tag('select');
export const small = tag('small');
export const span = tag('span');
export const textarea = tag('textarea');
export const ul = tag('ul');
