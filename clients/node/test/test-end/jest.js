/* global afterAll, beforeAll, describe, test */
"use strict";

const { start } = require("klamm");

require("./cases.js")({ describe, test, before: beforeAll, after: afterAll, start });
