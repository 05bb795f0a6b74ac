using Cairn.Maps;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Quotas;

/// <summary>Compares what a pool holds with its quota.</summary>
internal static class PoolQuota
{
    public static bool IsSet(Pool pool) => pool.QuotaMaxBytes > 0 || pool.QuotaMaxObjects > 0;

    /// <summary>Describes the quota that is used up, or returns null if none is.</summary>
    public static string? WhyFull(Pool pool, PgSummary sum) =>
        pool.QuotaMaxBytes > 0 && sum.Bytes >= pool.QuotaMaxBytes
            ? $"pool '{pool.Name}' holds {sum.Bytes} bytes of a quota of {pool.QuotaMaxBytes}"
        : pool.QuotaMaxObjects > 0 && sum.Objects >= pool.QuotaMaxObjects
            ? $"pool '{pool.Name}' holds {sum.Objects} objects of a quota of {pool.QuotaMaxObjects}"
        : null;
}
