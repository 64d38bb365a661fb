/* global beforeAll, test */
"use strict";

const { start } = require("klamm");

beforeAll(() => start({ faults: ["do=hold,name=startup"] }));
test("sends no request", () => {});
