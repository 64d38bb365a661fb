"use strict";

require("./cases.js")("two");
