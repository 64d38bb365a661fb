/* global afterAll, beforeAll, describe, test */
"use strict";

const { attach } = require("klamm");

require("./cases.js")({ describe, test, before: beforeAll, after: afterAll, attach });
