/* global document, localStorage, matchMedia */

/** Applies the theme that the user has chosen, or else the system's, and returns it. */
export function applyTheme() {
  const systemTheme = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  document.documentElement.dataset.theme = localStorage.getItem('theme') ?? systemTheme;
  return document.documentElement.dataset.theme;
}

export function toggleTheme() {
  localStorage.setItem('theme', document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark');
}
