import { afterAll, beforeAll, describe, test } from "vitest";
import { start } from "klamm";
import "klamm/vitest";
import cases from "./cases.js";

cases({ describe, test, before: beforeAll, after: afterAll, start });
