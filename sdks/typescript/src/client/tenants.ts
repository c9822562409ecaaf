import * as check from "../core/check.js";
import { RequestError } from "../core/errors.js";
import { TenantService } from "../gen/muster/v1/admin_pb.js";
import type { Scope } from "./scope.js";

export async function ensureTenant(scope: Scope, name: string): Promise<boolean> {
  try {
    await scope.call(TenantService.method.createTenant, { tenant: { name: check.name("name", name) } });
    return true;
  } catch (error) {
    if (error instanceof RequestError && error.reason === "TENANT_EXISTS") return false;
    throw error;
  }
}
