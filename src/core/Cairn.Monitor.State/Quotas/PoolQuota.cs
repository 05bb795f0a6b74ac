using Cairn.Maps;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Quotas;

/// <summary>Compares a pool's usage with its quota.</summary>
internal static class PoolQuota
{
    public static bool IsSet(Pool pool) => pool.QuotaMaxBytes > 0 || pool.QuotaMaxObjects > 0;

    /// <summary>Describes the quota that has been reached, or returns null if none has.</summary>
    public static string? GetFullReason(Pool pool, PgSummary summary)
    {
        if (HasReachedByteQuota(pool, summary))
        {
            string snapshots =
                summary.SnapshotBytes > 0 ? $", including {summary.SnapshotBytes} used by snapshots" : "";
            return $"pool '{pool.Name}' has reached its quota: "
                + $"{summary.Bytes} of {pool.QuotaMaxBytes} bytes used{snapshots}{DescribeMetadata(summary)}";
        }

        if (pool.QuotaMaxObjects > 0 && summary.Objects >= pool.QuotaMaxObjects)
        {
            return $"pool '{pool.Name}' has reached its quota: "
                + $"{summary.Objects} of {pool.QuotaMaxObjects} objects used";
        }

        return null;
    }

    public static bool HasReachedByteQuota(Pool pool, PgSummary summary) =>
        pool.QuotaMaxBytes > 0 && summary.Bytes >= pool.QuotaMaxBytes;

    private static string DescribeMetadata(PgSummary summary) =>
        summary.MetadataBytes > 0 ? $"; object names, xattrs and omaps take {summary.MetadataBytes}" : "";
}
