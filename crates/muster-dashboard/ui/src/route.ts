// Which page is shown: the last part of the address, with its filters as the query. All pages have the same depth, so relative
// addresses hold everywhere, also below a path of a proxy.

import { computed, signal } from '@preact/signals';

export type Query = Record<string, string | undefined>;

const read = () => ({
  page: location.pathname.split('/').pop() ?? '',
  query: new URLSearchParams(location.search),
});

export const route = signal(read());

/** Whose jobs are shown. It stands in the address too, so that an address means the same to everyone. */
export const tenant = computed(() => route.value.query.get('tenant') || 'default');

export const param = (name: string): string => route.value.query.get(name) ?? '';

export const address = (page: string, query: Query = {}): string => {
  const all = new URLSearchParams();
  for (const [name, value] of Object.entries({ tenant: tenant.value, ...query })) {
    if (value && !(name === 'tenant' && value === 'default')) all.set(name, value);
  }
  return `${page || './'}${all.size ? `?${all}` : ''}`;
};

export const go = (to: string): void => {
  history.pushState(null, '', to);
  route.value = read();
  scrollTo(0, 0);
};

/** Goes there without leaving a way back. */
export const replace = (to: string): void => {
  history.replaceState(null, '', to);
  route.value = read();
};

/** Changes filters of this page; going back leaves the page, not the filter. */
export const refine = (change: Query): void => {
  const query = { ...Object.fromEntries(route.value.query), ...change };
  replace(address(route.value.page, query));
};

/** Links within the dashboard change the page without loading it again. */
const follow = (event: MouseEvent): void => {
  const link = (event.target as Element).closest?.('a');
  if (!link || event.defaultPrevented || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const folder = (path: string) => path.slice(0, path.lastIndexOf('/'));
  // Links in pictures have their address as an attribute alone.
  const to = new URL(link.getAttribute('href') ?? '', location.href);
  if (to.origin !== location.origin || folder(to.pathname) !== folder(location.pathname)) return;
  event.preventDefault();
  go(to.href);
};

export const listen = (): void => {
  addEventListener('popstate', () => {
    route.value = read();
  });
  addEventListener('click', follow);
};
