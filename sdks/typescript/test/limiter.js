/** A semaphore like that of `p-limit`. */
export function createLimiter(permits) {
  const waiting = [];
  const limit = async (work) => {
    if (limit.free-- <= 0) await new Promise((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      limit.free++;
      waiting.shift()?.();
    }
  };
  limit.free = permits;
  return limit;
}
