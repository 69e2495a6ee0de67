// ESLint's recommended rules, for all of the page's scripts.
import js from '@eslint/js';
import globals from 'globals';

export default [
  { ignores: ['files/novnc/', 'files/uplot/'] }, // not ours
  js.configs.recommended,
  { files: ['files/**/*.js'], languageOptions: { ecmaVersion: 2022, globals: globals.browser } },
  { files: ['files/terminal.js'], rules: { 'no-control-regex': 'off' } }, // a terminal's sequences are made of them
];
