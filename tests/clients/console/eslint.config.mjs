import eslint from "@eslint/js";
import globals from "globals";

export default [
  eslint.configs.recommended,
  { files: ["*.mjs"], languageOptions: { globals: globals.node } },
  { files: ["*.js"], languageOptions: { globals: globals.browser } },
];
