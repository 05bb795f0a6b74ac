using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports volumes that are damaged or blocked, standbys that receive nothing, and pools whose volume catalog is
/// unavailable or whose metadata is near its limits.
/// </summary>
internal static class VolumeHealth
{
    private const double WarningRatio = 0.8;

    /// <summary>A standby is stale after two periods and this time, like a late backup in the first cluster.</summary>
    private const long StandbyGraceMs = 60_000;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CatalogView view = new(input.Map, input.State.Volumes);
        List<CatalogVolume> unsettled = [];
        foreach (PoolCatalog pool in view.Catalog.Pools.Values)
        {
            unsettled.AddRange(pool.Unsettled.Select(id => pool.Volumes[id]));
        }

        CheckDamaged(view, unsettled, checks);
        CheckBlocked(input, view, checks);
        checks.AddIfAny("VOLUME_CATALOG_UNAVAILABLE", HealthSeverity.HealthWarn, input.CatalogProblems, static count =>
            $"the monitors cannot load or back up the volume catalog of {count} pool(s)"
        );
        CheckMetadataLimits(view, checks);
        CheckStandbys(view, input.NowUnixMs, checks);
    }

    /// <summary>Reports the standbys that have missed two periods of their shortest rule, by this cluster's clock.</summary>
    private static void CheckStandbys(CatalogView view, long nowUnixMs, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        var copies = view.Catalog.Pools.Values.SelectMany(static pool =>
            pool.RemoteCopies.Select(id => pool.Volumes[id])
        );
        foreach (CatalogVolume copy in copies)
        {
            // A standby without rules receives only manual backups, so none is expected.
            VolumeMirrorState mirror = copy.Record.Mirror;
            if (!copy.Record.IsSecondary || mirror.Retention.Count == 0)
            {
                continue;
            }

            // An interrupted first copy is reported as a failed operation.
            Snapshot[] restorePoints = RestorePoints.List(view, copy);
            if (restorePoints.Length == 0)
            {
                continue;
            }

            long receivedUnixMs = restorePoints[^1].CreatedUnixMs;
            long periodMs = mirror.GetRules().Min(static rule => rule.LongestPeriodMs);
            if (nowUnixMs - receivedUnixMs > (2 * periodMs) + StandbyGraceMs)
            {
                string path = view.GetPath(copy);
                string message = $"standby '{path}' has received nothing since {Timestamp.FormatUtc(receivedUnixMs)}";
                findings.Add(new Finding(HealthSubjectKind.Volume, path, message));
            }
        }

        checks.AddIfAny("STANDBY_STALE", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} standby volume(s) receive no backups"
        );
    }

    private static void CheckDamaged(CatalogView view, List<CatalogVolume> unsettled, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        IEnumerable<CatalogVolume> candidates = unsettled.Concat(FindOrphanedClones(view));
        foreach (CatalogVolume volume in candidates.DistinctBy(static volume => volume.Key))
        {
            string damage = view.GetAncestors(volume).Damage;
            if (damage.Length > 0 && volume.Record.Trash is null)
            {
                string path = view.GetPath(volume);
                findings.Add(new Finding(HealthSubjectKind.Volume, path, $"volume '{path}' cannot be read: {damage}"));
            }
        }

        checks.AddIfAny("VOLUME_DAMAGED", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} volume(s) are damaged"
        );
    }

    /// <summary>
    /// Finds the clones whose parent snapshot cannot be read. It finds none while the catalog of any pool has yet to be
    /// loaded.
    /// </summary>
    private static List<CatalogVolume> FindOrphanedClones(CatalogView view)
    {
        List<CatalogVolume> orphans = [];
        if (view.Catalog.GetPendingPools(view.Map).Any())
        {
            return orphans;
        }

        foreach (((VolumeKey parent, ulong snapshot), ImmutableSortedSet<VolumeKey> clones) in view.Catalog.Children)
        {
            if (!IsSnapshotReadable(view, parent, snapshot))
            {
                orphans.AddRange(clones.Select(clone => view.Catalog.Find(clone)!));
            }
        }

        return orphans;
    }

    private static bool IsSnapshotReadable(CatalogView view, VolumeKey key, ulong snapshot)
    {
        CatalogVolume? volume = view.Catalog.Find(key);
        if (volume is null || volume.Record.Damage.Length > 0)
        {
            return false;
        }

        return view.GetSnapshots(volume).Contains(snapshot) && view.GetAncestors(volume, snapshot).Damage.Length == 0;
    }

    private static void CheckBlocked(HealthInput input, CatalogView view, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach ((VolumeKey key, string reason) in input.BlockedVolumes)
        {
            CatalogVolume? volume = view.Catalog.Find(key);
            if (volume is not null)
            {
                detail.Add($"I/O on volume '{view.GetPath(volume)}' is blocked for {reason}");
            }
        }

        checks.AddIfAny("VOLUME_IO_BLOCKED", HealthSeverity.HealthWarn, detail, static count =>
            $"I/O is blocked on {count} volume(s)"
        );
    }

    private static void CheckMetadataLimits(CatalogView view, HealthCheckCollector checks)
    {
        List<string> detail = [];
        foreach (MetadataUsage usage in GetMetadataUsage(view))
        {
            if (usage.UsedRatio >= WarningRatio)
            {
                int percent = (int)(usage.UsedRatio * 100);
                detail.Add(
                    $"the {usage.Kind} of pool '{view.GetPoolName(usage.Pool)}' use {percent}% "
                        + "of the space allowed for them"
                );
            }
        }

        checks.AddIfAny("POOL_NEAR_MAP_LIMIT", HealthSeverity.HealthWarn, detail, static count =>
            $"{count} per-pool limit(s) on metadata have almost been reached"
        );
    }

    private static IEnumerable<MetadataUsage> GetMetadataUsage(CatalogView view)
    {
        var lockBytesByPool = view.Map.Namespaces.Values.AggregateBy(
            keySelector: static state => state.Id.Pool,
            seed: 0.0,
            func: static (bytes, state) => bytes + state.GetEncodedSize()
        );
        foreach ((long pool, double bytes) in lockBytesByPool)
        {
            yield return new MetadataUsage(pool, "locks", bytes / MapBudget.MaxLockBytes);
        }

        foreach ((long pool, long bytes) in MapBudget.GetSnapshotBytes(view.Map))
        {
            yield return new MetadataUsage(pool, "snapshots", (double)bytes / MapBudget.MaxSnapshotBytes);
        }

        foreach ((long pool, PoolCatalog catalog) in view.Catalog.Pools)
        {
            double usedRatio = (double)catalog.Bytes / VolumeCommandHandler.MaxCatalogBytes;
            yield return new MetadataUsage(pool, "volume records", usedRatio);
        }
    }

    /// <summary>The fraction of its limit that one kind of metadata takes in a pool.</summary>
    private readonly record struct MetadataUsage(long Pool, string Kind, double UsedRatio);
}
