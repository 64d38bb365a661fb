import { beforeAll, test } from "vitest";
import { start } from "klamm";
import "klamm/vitest";

beforeAll(async () => void (await start({ faults: ["do=hold"] })));
test("sends no request", () => {});
