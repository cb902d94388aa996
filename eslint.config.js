import js from '@eslint/js';
import tseslint from 'typescript-eslint';

/** Conventions that no preset enforces. */
const conventions = [
  {
    selector: ':matches(ExpressionStatement > UpdateExpression, ForStatement > UpdateExpression.update)',
    message: "Write 'x += 1'; '++' is for the index of a byte alone.",
  },
  { selector: "ImportSpecifier[importKind='type']", message: 'Import types in a statement of their own: import type.' },
  {
    selector: 'ObjectExpression > SpreadElement > ObjectExpression',
    message: 'Write the properties directly, and let the formatter wrap them.',
  },
  { selector: 'PropertyDefinition > PrivateIdentifier', message: "Write 'private', not '#'." },
  {
    selector: 'Program > VariableDeclaration > VariableDeclarator > Identifier.id[name=/^[A-Z][A-Z0-9]*_[A-Z0-9_]+$/]',
    message: 'Constants are written in camelCase; only tokens that users import are not.',
  },
];

export default tseslint.config(
  {
    ignores: [
      'dist/**',
      'coverage/**',
      'node_modules/**',
      '.cache/**',
      'docs/**',
      'site/**',
      'test/consumers/**',
      'test/released/*/programs/**',
    ],
  },
  js.configs.recommended,
  {
    files: ['**/*.{ts,tsx}'],
    extends: [...tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { project: './tsconfig.json', tsconfigRootDir: import.meta.dirname } },
    rules: {
      '@typescript-eslint/consistent-type-imports': ['error', { fixStyle: 'separate-type-imports' }],
      '@typescript-eslint/no-extraneous-class': ['error', { allowWithDecorator: true }],
      '@typescript-eslint/no-unnecessary-type-parameters': 'off',
      '@typescript-eslint/no-unnecessary-type-arguments': 'off',
      // The source states its types, also where TypeScript could infer them.
      '@typescript-eslint/no-unnecessary-type-annotations': 'off',
      '@typescript-eslint/require-await': 'off',
      // The project has no enums, and this rule takes a tenth of the lint time.
      '@typescript-eslint/no-unsafe-enum-assignment': 'off',
      '@typescript-eslint/no-unsafe-enum-comparison': 'off',
      '@typescript-eslint/no-unsafe-class-instance-assignment': 'off',
      '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
      '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true, allowBoolean: true }],
      '@typescript-eslint/no-confusing-void-expression': ['error', { ignoreArrowShorthand: true }],
      '@typescript-eslint/switch-exhaustiveness-check': 'error',
      'no-console': 'error',
      // Option groups are declared as classes, but the values that are spread are plain objects.
      '@typescript-eslint/no-misused-spread': 'off',
    },
  },
  {
    // The dashboard's page runs in a browser, and has a project of its own.
    files: ['lib/dashboard/page/*.{ts,tsx}'],
    languageOptions: { parserOptions: { project: './lib/dashboard/page/tsconfig.json' } },
  },
  {
    files: ['lib/**/*.ts'],
    ignores: ['lib/cli/**'],
    rules: {
      'no-restricted-properties': [
        'error',
        { object: 'process', property: 'exit', message: 'Nothing may end the process but its owner.' },
      ],
    },
  },
  {
    // One clock, so that a test can move it; only core/util/clock.ts uses the real timers.
    files: ['lib/{core,nest,stan-monitoring,drivers}/**/*.ts'],
    ignores: ['lib/core/util/clock.ts'],
    rules: {
      'no-restricted-globals': [
        'error',
        ...['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'].map((name) => ({
          name,
          message: 'Use the clock of core/util/clock.ts.',
        })),
        ...['queueMicrotask', 'setImmediate'].map((name) => ({
          name,
          message: 'Import the one of core/util/clock.ts.',
        })),
      ],
      'no-restricted-imports': [
        'error',
        {
          paths: ['node:timers', 'node:timers/promises', 'timers', 'timers/promises'].map((name) => ({
            name,
            message: 'Use the clock of core/util/clock.ts.',
          })),
        },
      ],
    },
  },
  {
    files: ['lib/admin/**/*.ts'],
    rules: { 'no-restricted-globals': ['error', { name: 'process', message: 'The process belongs to the caller.' }] },
  },
  {
    files: ['lib/**/*.ts', 'sample-app/**/*.ts', 'examples/**/*.ts'],
    rules: {
      'no-restricted-syntax': ['error', ...conventions],
    },
  },
  {
    files: ['lib/**/*.ts'],
    rules: {
      // `=== undefined`, not `!`, for a value that may be missing.
      '@typescript-eslint/strict-boolean-expressions': [
        'error',
        { allowNullableObject: false, allowNullableString: true, allowNullableBoolean: true },
      ],
    },
  },
  {
    files: ['lib/**/*.ts'],
    ignores: ['lib/drivers/jetstream/ack-floor.ts'],
    rules: {
      'no-restricted-syntax': [
        'error',
        ...conventions,
        {
          selector:
            "MemberExpression:matches([property.name='ack_floor'], [property.value='ack_floor']), ObjectPattern > Property[key.name='ack_floor']",
          message: 'ack_floor says nothing until the first ack: use drivers/jetstream/ack-floor.ts.',
        },
      ],
    },
  },
  {
    // The broker's state classes guard their own invariants, so other code must not write their fields.
    files: ['lib/broker/streaming/state/**/*.ts'],
    rules: {
      'no-restricted-syntax': [
        'error',
        ...conventions,
        {
          selector: "PropertyDefinition[readonly!=true][accessibility!='private']",
          message: 'Fields of the state are private or readonly: add a method instead.',
        },
        {
          selector:
            "PropertyDefinition[accessibility!='private']:matches([value.type='ArrayExpression'], [value.callee.name=/^(Map|Set)$/])",
          message: 'Collections of the state are private: add a method, or a readonly view.',
        },
        { selector: "MethodDefinition[kind='set']", message: 'Add a method instead of a setter.' },
        {
          selector: "TSParameterProperty[readonly!=true][accessibility!='private']",
          message: 'Fields of the state are private or readonly: add a method instead.',
        },
      ],
    },
  },
  {
    files: ['test/**/*.ts'],
    rules: {
      '@typescript-eslint/no-non-null-assertion': 'off',
      '@typescript-eslint/unbound-method': 'off',
      // Tests need no type annotations, and `npm run typecheck` leaves them out.
      ...Object.fromEntries(
        ['argument', 'assignment', 'call', 'in', 'member-access', 'never', 'return'].map((use) => [
          `@typescript-eslint/no-unsafe-${use}`,
          'off',
        ]),
      ),
      '@typescript-eslint/restrict-plus-operands': 'off',
      '@typescript-eslint/restrict-template-expressions': 'off',
      'no-restricted-imports': [
        'error',
        {
          paths: [
            {
              name: 'node:timers/promises',
              message: 'Wait for a fact: eventually(), a latch, or the fake clock (quietFor in test/support).',
            },
          ],
        },
      ],
      'no-restricted-syntax': [
        'error',
        ...conventions,
        {
          selector:
            "NewExpression[callee.name='Promise'] CallExpression[callee.name='setTimeout'][arguments.0.name=/^(resolve|r|done)$/]",
          message:
            'Bare sleeps are not allowed: wait for a fact with eventually(), or use quietFor() from test/support.',
        },
      ],
    },
  },
  {
    files: ['test/support/wait.ts'],
    rules: { 'no-restricted-syntax': ['error', ...conventions], 'no-restricted-imports': 'off' },
  },
  {
    files: ['sample-app/**/*.ts', 'examples/**/*.ts', 'lib/cli/**/*.ts'],
    rules: { 'no-console': 'off' },
  },
  {
    files: ['**/*.{js,mjs,cjs}'],
    languageOptions: {
      globals: {
        process: 'readonly',
        console: 'readonly',
        Buffer: 'readonly',
        URL: 'readonly',
        module: 'writable',
        require: 'readonly',
        setTimeout: 'readonly',
        clearTimeout: 'readonly',
        setInterval: 'readonly',
        clearInterval: 'readonly',
        performance: 'readonly',
        fetch: 'readonly',
      },
    },
  },
);
