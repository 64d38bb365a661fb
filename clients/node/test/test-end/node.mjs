import { after, before, describe, test } from "node:test";
import { attach } from "klamm";
import "klamm/node-test";
import cases from "./cases.js";

cases({ describe, test, before, after, attach });
