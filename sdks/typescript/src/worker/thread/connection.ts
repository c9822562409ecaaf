import type { ClientHttp2Stream } from "node:http2";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { SECOND } from "../../core/time.js";
import { ClusterService } from "../../gen/muster/v1/admin_pb.js";
import { CODES, Failure } from "../../net/failure.js";
import type { Status } from "../../net/nodes.js";
import { headers, secureContext, type Settings } from "../../net/settings.js";

export const MESSAGE_BYTES_MAX = 32 << 20;
export const RESPONSE_TIME = 5 * SECOND;

/** The reason in a `google.rpc.ErrorInfo` of the domain `muster`, if the error has one. */
function clusterReason(error: ConnectError): string | undefined {
  for (const detail of error.details) {
    if (!("type" in detail) || detail.type !== "google.rpc.ErrorInfo") continue;
    const reader = new BinaryReader(detail.value);
    const fields = new Map<number, string>();
    while (reader.pos < reader.len) {
      const [number, type] = reader.tag();
      if (number <= 2) fields.set(number, reader.string());
      else reader.skip(type);
    }
    if (fields.get(2) === "muster") return fields.get(1) ?? "";
  }
  return undefined;
}

function ignore(): void {}

/** A failed HTTP/2 session emits its error after those of its streams, when an aborted manager no longer listens. */
class SessionManager extends Http2SessionManager {
  override async request(...args: Parameters<Http2SessionManager["request"]>): Promise<ClientHttp2Stream> {
    const stream = await super.request(...args);
    stream.session?.off("error", ignore).on("error", ignore);
    return stream;
  }
}

/** A gRPC connection to one node. */
export class Connection {
  readonly transport: Transport;
  readonly #manager: Http2SessionManager;

  constructor(
    readonly address: string,
    private readonly settings: Settings,
  ) {
    // Pings detect a dead connection while the worker is idle.
    this.#manager = new SessionManager(
      address,
      { pingIntervalMs: 10 * SECOND, pingTimeoutMs: 20 * SECOND },
      {
        // The getter runs while connecting, so an invalid certificate or key fails the call and not this constructor.
        get secureContext() {
          return address.startsWith("https:") ? secureContext(settings) : undefined;
        },
        maxSessionMemory: 128,
      },
    );
    this.transport = createGrpcTransport({
      baseUrl: address,
      sessionManager: this.#manager,
      readMaxBytes: MESSAGE_BYTES_MAX,
      acceptCompression: [],
    });
  }

  /** Rejects with a `Failure`. */
  async status(): Promise<Status> {
    try {
      const options = { headers: headers(this.settings, undefined), timeoutMs: RESPONSE_TIME };
      const { clusterId, leaderId, members } = await createClient(ClusterService, this.transport).getStatus(
        {},
        options,
      );
      return {
        clusterId,
        hasLeader: leaderId !== 0n,
        members: members.map((member) => ({ address: member.apiAddress, isLeader: member.nodeId === leaderId })),
      };
    } catch (error) {
      const failure = this.failure(error);
      // A node that withholds its status from this caller is still alive.
      if (failure.details.code === "permission_denied") return { clusterId: "", hasLeader: false, members: [] };
      throw failure;
    }
  }

  failure(error: unknown): Failure {
    const reason = error instanceof ConnectError ? clusterReason(error) : undefined;
    if (reason === undefined) return Failure.ofNetwork(this.address, error);
    const { code, rawMessage } = error as ConnectError;
    // The worker reconnects with its own backoff, so an overloaded node is always worth another try.
    return Failure.ofCluster({
      code: CODES[code] ?? "unknown",
      reason,
      message: rawMessage,
      retryAfter: CODES[code] === "resource_exhausted" ? 0 : undefined,
    });
  }

  close(): void {
    this.#manager.abort();
  }
}

/** Requests a node's status over a connection of its own. */
export async function probe(address: string, settings: Settings): Promise<Status> {
  const connection = new Connection(address, settings);
  try {
    return await connection.status();
  } finally {
    connection.close();
  }
}
