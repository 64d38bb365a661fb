import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,cts,mts}"] })),
  // Parsed JSON is `any`, as in TypeScript's own declarations. A type test declares variables only to have them checked.
  { files: ["clients/node/index.d.ts"], rules: { "@typescript-eslint/no-explicit-any": "off" } },
  { files: ["clients/node/test/types.mts"], rules: { "@typescript-eslint/no-unused-vars": "off" } },
  { ignores: ["klamm/console/pages/**"], languageOptions: { globals: globals.node } },
  { files: ["klamm/console/pages/**/*.js"], languageOptions: { globals: globals.browser } },
];
