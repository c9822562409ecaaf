import * as sdk from "muster-jobs";
import * as testing from "muster-jobs/testing";
import { expect, test } from "vitest";
import defineCases from "./cases.cjs";

defineCases({ test, expect }, sdk, testing);
