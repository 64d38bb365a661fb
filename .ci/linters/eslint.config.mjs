import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { ignores: ["klamm/console/pages/**"], languageOptions: { globals: globals.node } },
  { files: ["klamm/console/pages/**/*.js"], languageOptions: { globals: globals.browser } },
];
