import { IS_WORKERD } from "../core/runtime.js";
import { now, SECOND } from "../core/time.js";
import type { Failure } from "./failure.js";
import { isExposed, parseAddress, type Settings } from "./settings.js";

/** The parts of `GetStatus` that discovery needs. */
export interface Status {
  clusterId: string;
  hasLeader: boolean;
  members: { address: string; isLeader: boolean }[];
}

interface Node {
  /** The node is tried last until this time. */
  avoidUntil: number;
  /** Its last TLS handshake failed. */
  untrusted: boolean;
}

const NODES_MAX = 100;
const REFRESH_INTERVAL = 30 * SECOND;
const AVOID_TIME = 5 * SECOND;

/**
 * The known nodes, and which one to try next.
 *
 * Addresses that the cluster advertises are only hints: they may be unreachable from here, or lead to another cluster.
 * One is used only after it has responded with the same cluster id. The given addresses are never dropped.
 */
export class Nodes {
  readonly #nodes = new Map<string, Node>();
  #leader: string | undefined;
  #refreshedAt = -Infinity;
  #stale = false;
  #refreshing: Promise<void> | undefined;

  constructor(
    private readonly settings: Settings,
    private readonly getStatus: (address: string) => Promise<Status>,
    private readonly onLearned: (address: string) => void = () => {},
  ) {
    for (const address of settings.addresses) this.add(address);
  }

  get addresses(): string[] {
    return [...this.#nodes.keys()];
  }

  /** Whether the TLS handshake failed with every node, which waiting will not fix. */
  get allUntrusted(): boolean {
    return [...this.#nodes.values()].every((node) => node.untrusted);
  }

  /** Adds an address that is known to belong to the cluster. */
  add(address: string): void {
    if (!this.#nodes.has(address)) this.#nodes.set(address, { avoidUntil: 0, untrusted: false });
  }

  /**
   * The leader if it is known and healthy, otherwise the node whose last failure is the oldest. If `preferred` contains
   * known nodes, only they are considered.
   */
  pick(preferred?: ReadonlySet<string>): string {
    const subset = preferred && new Map([...this.#nodes].filter(([address]) => preferred.has(address)));
    const nodes = subset?.size ? subset : this.#nodes;
    if (this.#leader !== undefined && nodes.get(this.#leader)?.avoidUntil === 0) return this.#leader;
    return [...nodes].reduce((best, next) => (next[1].avoidUntil < best[1].avoidUntil ? next : best))[0];
  }

  succeeded(address: string): void {
    if (this.#nodes.has(address)) this.#nodes.set(address, { avoidUntil: 0, untrusted: false });
  }

  avoid(address: string, failure?: Failure): void {
    if (!this.#nodes.has(address)) return;
    this.#nodes.set(address, { avoidUntil: now() + AVOID_TIME, untrusted: failure?.details.reason === "TLS_FAILED" });
    this.#stale = true;
  }

  /** Asks a responsive node for the members if that is due. Never rejects. */
  refresh(from: string): Promise<void> | undefined {
    const due = now() - this.#refreshedAt >= (this.#stale ? SECOND : REFRESH_INTERVAL);
    if (due && !this.#refreshing && !this.settings.onlyGivenAddresses && !IS_WORKERD) {
      this.#refreshedAt = now();
      this.#stale = false;
      this.#refreshing = this.#discover(from)
        .catch(() => {
          this.#stale = true;
        })
        .finally(() => {
          this.#refreshing = undefined;
        });
    }
    return this.#refreshing;
  }

  async #discover(from: string): Promise<void> {
    const { clusterId, hasLeader, members } = await this.getStatus(from);
    if (members.length === 0) return;
    this.#stale ||= !hasLeader;
    const listed = new Set([from, ...this.settings.addresses]);
    const probes = members.slice(0, NODES_MAX).map(async (member) => {
      const address = parseAddress(`${new URL(from).protocol}//${member.address.replace(/^\w+:\/\//, "")}`);
      if (address === undefined || (this.settings.key !== undefined && isExposed(address))) return;
      listed.add(address);
      const node = this.#nodes.get(address);
      const needsProbe = !node || (member.isLeader && node.avoidUntil > 0);
      if (needsProbe && (await this.getStatus(address)).clusterId !== clusterId) return;
      if (!node) {
        this.add(address);
        this.onLearned(address);
      } else if (node.avoidUntil > now()) {
        this.#stale ||= member.isLeader;
      } else if (needsProbe) {
        this.succeeded(address);
      }
      if (member.isLeader) this.#leader = address;
    });
    for (const address of this.addresses) if (!listed.has(address)) this.#nodes.delete(address);
    await Promise.allSettled(probes);
  }
}
