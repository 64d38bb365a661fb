export default {
  test: {
    include: ["test/global-setup/*.spec.js"],
    globalSetup: ["test/global-setup/setup.js"],
    setupFiles: ["./vitest.mjs"],
    globals: true,
    testTimeout: 240_000,
  },
};
