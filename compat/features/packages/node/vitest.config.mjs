export default { test: { setupFiles: ["klamm/vitest"], include: ["vitest.test.mjs"] } };
