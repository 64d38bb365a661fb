import { afterAll, beforeAll, describe, test } from "vitest";
import { attach } from "klamm";
import "klamm/vitest";
import cases from "./cases.js";

cases({ describe, test, before: beforeAll, after: afterAll, attach });
