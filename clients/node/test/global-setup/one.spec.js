"use strict";

require("./cases.js")("one");
